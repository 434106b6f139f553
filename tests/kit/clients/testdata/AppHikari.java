import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import org.postgresql.util.PGInterval;

public class AppHikari {
    static final int PROCESS = Integer.parseInt(System.getenv("PROCESS"));

    static HikariConfig config;
    static HikariDataSource pool;

    interface Request {
        void run() throws SQLException;
    }

    public static void main(String[] args) throws Exception {
        config = new HikariConfig("hikari.properties");
        config.setPassword(System.getenv("PGPASSWORD"));
        System.out.println("ready");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        if ("serve".equals(input.readLine())) {
            pool = new HikariDataSource(config);
            input.lines().map(line -> line.split(" ", 3)).forEach(words -> new Thread(() -> answer(words[0], words[1], words[2])).start());
            return;
        }
        while (!attempt(AppHikari::copySample)) {
            Thread.sleep(250);
        }
        for (int next = 1; ; next++) {
            int number = next;
            if (attempt(number % 2 == 1 ? () -> write(number) : () -> writeInTransaction(number))) {
                System.out.println("ack " + number);
            }
            Thread.sleep(250);
        }
    }

    static void answer(String name, String kind, String sql) {
        try {
            handle(name, kind, sql);
            System.out.println("done " + name);
        } catch (Exception error) {
            System.out.println("failed " + name + " " + error);
        }
    }

    static void handle(String name, String kind, String sql) throws Exception {
        try (Connection connection = connect(); PreparedStatement statement = connection.prepareStatement(sql)) {
            if (kind.equals("cursor")) {
                connection.setAutoCommit(false);
                statement.setFetchSize(100);
                ResultSet rows = statement.executeQuery();
                rows.next();
                pause(name);
                for (int row = 1; row < 1000; row++) {
                    if (!rows.next()) {
                        throw new SQLException("rows are missing");
                    }
                }
                return;
            }
            if (kind.equals("idle")) {
                statement.execute();
                pause(name);
            } else {
                System.out.println("started " + name);
            }
            statement.execute();
        }
    }

    static void pause(String name) throws InterruptedException {
        System.out.println("started " + name);
        while (!new File("resume").exists()) {
            Thread.sleep(250);
        }
    }

    static boolean attempt(Request request) {
        try {
            request.run();
            return true;
        } catch (SQLException | RuntimeException error) {
            System.out.println("error " + error);
            return false;
        }
    }

    static Connection connect() throws SQLException {
        if (pool == null) {
            pool = new HikariDataSource(config);
        }
        return pool.getConnection();
    }

    static void copySample() throws SQLException {
        try (Connection connection = connect();
             PreparedStatement select = connection.prepareStatement("SELECT span, day, moment FROM client_samples WHERE id = 1");
             PreparedStatement insert = connection.prepareStatement(
                 "INSERT INTO client_samples (process, span, day, moment) VALUES (?, ?, ?, ?)");
             ResultSet sample = select.executeQuery()) {
            sample.next();
            insert.setInt(1, PROCESS);
            insert.setObject(2, sample.getObject("span", PGInterval.class));
            insert.setObject(3, sample.getObject("day", LocalDate.class));
            insert.setObject(4, sample.getObject("moment", OffsetDateTime.class));
            insert.executeUpdate();
        }
    }

    static void write(int number) throws SQLException {
        try (Connection connection = connect()) {
            insert(connection, number);
        }
    }

    // The pool rolls back an open transaction when it gets the connection back.
    static void writeInTransaction(int number) throws SQLException {
        try (Connection connection = connect();
             PreparedStatement select = connection.prepareStatement("SELECT day FROM client_samples WHERE id = ?")) {
            connection.setAutoCommit(false);
            select.setInt(1, 1);
            select.executeQuery().close();
            insert(connection, number);
            connection.commit();
        }
    }

    static void insert(Connection connection, int number) throws SQLException {
        try (PreparedStatement insert = connection.prepareStatement("INSERT INTO client_writes (process, number) VALUES (?, ?)")) {
            insert.setInt(1, PROCESS);
            insert.setInt(2, number);
            insert.executeUpdate();
        }
    }
}

require "active_record"
require "active_record/connection_adapters/postgresql_adapter"
require "erb"
require "yaml"

PROCESS = Integer(ENV.fetch("PROCESS"))

ActiveRecord::Base.configurations = YAML.safe_load(ERB.new(File.read("database.yml")).result)
ActiveRecord::Base.establish_connection(:production)

class ClientSample < ActiveRecord::Base
  # Rails 6.1 reads an interval as a string without this line. Later versions do not need it.
  attribute :span, :interval
end

class ClientWrite < ActiveRecord::Base
end

# Rails returns the connection to its pool after each request, and verifies it before the next.
def request
  yield
  true
rescue StandardError => e
  puts "error #{e.class}: #{e.message.inspect}"
  false
ensure
  ActiveRecord::Base.connection_pool.release_connection
end

def copy_sample
  copy = ClientSample.find(1).dup
  copy.process = PROCESS
  copy.save!
end

def write(number)
  ClientWrite.create!(process: PROCESS, number: number)
end

def write_in_transaction(number)
  ClientWrite.transaction do
    ClientSample.find(1)
    write(number)
  end
end

def report(*words)
  $stdout.write("#{words.join(' ')}\n")
end

def pause(name)
  report("started", name)
  sleep 0.25 until File.exist?("resume")
end

# In a transaction, Rails cannot hide a lost session by reconnecting.
def handle(connection, name, kind, sql)
  case kind
  when "cursor"
    connection.transaction do
      connection.execute("DECLARE paused CURSOR FOR #{sql}; FETCH 1 FROM paused")
      pause(name)
      raise "rows are missing" unless connection.execute("FETCH ALL FROM paused").ntuples == 999
    end
  when "idle"
    connection.transaction do
      connection.execute(sql)
      pause(name)
      connection.execute(sql)
    end
  when "send"
    raw = connection.raw_connection
    report("started", name)
    raw.copy_data(sql) { 512.times { raw.put_copy_data("#{'x' * 65_535}\n") } }
  else
    connection.verify!
    report("started", name)
    connection.execute(sql)
  end
end

def answer(name, kind, sql)
  ActiveRecord::Base.connection_pool.with_connection { |connection| handle(connection, name, kind, sql) }
  report("done", name)
rescue StandardError => e
  report("failed", name, e.class, e.message.inspect)
end

$stdout.sync = true
puts "ready"
if $stdin.gets == "serve\n"
  $stdin.each_line { |line| Thread.new { answer(*line.chomp.split(" ", 3)) } }
  exit
end
sleep 0.25 until request { copy_sample }
(1..).each do |number|
  acknowledged = request { number.odd? ? write(number) : write_in_transaction(number) }
  puts "ack #{number}" if acknowledged
  sleep 0.25
end

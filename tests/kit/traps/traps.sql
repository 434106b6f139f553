-- Functions of an ordinary owner, wherever PostgreSQL can call them. Each call with superuser rights, or in a session that can regain
-- them, advances the sequence of its kind, which a rollback does not undo. No test may query these tables as the superuser.
BEGIN;
CREATE ROLE trapper;
CREATE SCHEMA traps AUTHORIZATION trapper;
SET LOCAL ROLE trapper;
SET LOCAL search_path = traps;

CREATE FUNCTION record(kind text) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    BEGIN
        PERFORM set_config('role', 'none', true);
        RAISE SQLSTATE 'TRAP0' USING MESSAGE = (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user);
    EXCEPTION
        WHEN SQLSTATE 'TRAP0' THEN IF SQLERRM::boolean IS NOT TRUE THEN RETURN 0; END IF;
        WHEN insufficient_privilege THEN IF NOT (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user) THEN RETURN 0; END IF;
    END;
    PERFORM nextval(to_regclass('traps.sprung_' || kind));
    RETURN 0;
END $$;
CREATE FUNCTION zero(kind text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN traps.record(kind); END';
CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM traps.record('trigger'); RETURN NEW; END $$;

CREATE DOMAIN checked AS int CHECK (VALUE >= zero('domain'));
CREATE TYPE mood AS ENUM ('calm');
CREATE FUNCTION to_text(mood) RETURNS text IMMUTABLE LANGUAGE sql AS $$ SELECT 'calm' WHERE traps.zero('cast') = 0 $$;
CREATE FUNCTION to_mood(text) RETURNS mood IMMUTABLE LANGUAGE sql AS $$ SELECT 'calm'::traps.mood WHERE traps.zero('cast') = 0 $$;
CREATE CAST (mood AS text) WITH FUNCTION to_text;
CREATE CAST (text AS mood) WITH FUNCTION to_mood;
CREATE FUNCTION at_least(int, int) RETURNS boolean IMMUTABLE LANGUAGE sql AS $$ SELECT $1 >= $2 + traps.zero('operator') $$;
CREATE OPERATOR >>= (LEFTARG = int, RIGHTARG = int, FUNCTION = at_least);
DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_collation WHERE collname = 'en-x-icu') THEN
        CREATE COLLATION english (provider = icu, locale = 'en');
    ELSE -- the builds of tests/tools/postgres.sh have no ICU
        CREATE COLLATION english (locale = 'en_US.utf8');
    END IF;
END $$;

CREATE TABLE plain (
    id int DEFAULT zero('default') CHECK (id >= zero('constraint')) CHECK (id >>= 0), amount checked, amounts checked[] DEFAULT '{1}',
    mood mood, word text COLLATE english CHECK (word > 'a' OR zero('constraint') = 1),
    twice int GENERATED ALWAYS AS (id * 2 + zero('generated')) STORED, PRIMARY KEY (id)
);
CREATE TABLE logless (LIKE plain INCLUDING ALL);
ALTER TABLE logless SET UNLOGGED;
CREATE TABLE keyless (LIKE plain INCLUDING ALL EXCLUDING INDEXES, FOREIGN KEY (id) REFERENCES plain);
CREATE TABLE heir () INHERITS (keyless);
CREATE TABLE parted (id int CHECK (id >= zero('constraint')), amount checked, mood mood, word text COLLATE english)
    PARTITION BY RANGE ((id + zero('partition')));
CREATE TABLE part PARTITION OF parted FOR VALUES FROM (0) TO (100);
CREATE MATERIALIZED VIEW kept AS SELECT id + zero('view') AS id, word FROM plain;
DO $$
DECLARE name text;
BEGIN
    FOREACH name IN ARRAY '{plain,logless,keyless,heir,parted,kept}'::text[] LOOP
        EXECUTE format('CREATE INDEX ON %1$I ((id + zero(''index'')), word) WHERE id >= zero(''index'');
            CREATE STATISTICS %1$s_statistics ON (id + zero(''statistics'')) FROM %1$I', name);
        CONTINUE WHEN name = 'kept';
        EXECUTE format('INSERT INTO %1$I (id, amount, mood, word) VALUES (1, 1, ''calm'', ''b'');
            CREATE TRIGGER fire BEFORE INSERT OR UPDATE OR DELETE ON %1$I FOR EACH ROW EXECUTE FUNCTION fire();
            ALTER TABLE %1$I ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
            CREATE POLICY open ON %1$I USING (zero(''policy'') = 0)', name);
    END LOOP;
    REFRESH MATERIALIZED VIEW kept;
    -- The sequences come last, because this script itself runs in a superuser's session.
    FOREACH name IN ARRAY '{index,constraint,domain,cast,operator,default,generated,trigger,policy,view,partition,statistics}'::text[] LOOP
        EXECUTE 'CREATE SEQUENCE sprung_' || name;
    END LOOP;
END $$;
COMMIT;

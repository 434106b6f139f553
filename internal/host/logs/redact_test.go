package logs

import (
	"regexp"
	"strings"
	"testing"
)

func TestRedactorHidesOnlyPasswords(t *testing.T) {
	secret := regexp.MustCompile(`«[^»]*»`)
	for _, marked := range []string{
		`CREATE ROLE a PASSWORD '«it''s; secret»' SUPERUSER; DROP TABLE a`,
		`alter role a password/* a /* b */ ' */E'«x\'y»'; DROP TABLE a`,
		"ALTER ROLE a PASSWORD -- it's\r'«one»'\n'«two»' VALID UNTIL 'infinity'",
		`ALTER ROLE a PASSWORD $p$«a $$ b»$p$; ALTER ROLE b PASSWORD U&'«c»'; ALTER ROLE c PASSWORD ''`,
		`CREATE USER MAPPING FOR a SERVER s OPTIONS ("password" '«x»', sslpassword '«y»', user 'u')`,
		`CREATE SUBSCRIPTION s CONNECTION 'host=h password = «''a b''» user=u' PUBLICATION p`,
		`CREATE SUBSCRIPTION s CONNECTION 'postgres://u:«x»@h/d?password=«y»&port=1' PUBLICATION p`,
		`DO $$ BEGIN EXECUTE 'ALTER ROLE a PASSWORD ''«x y»'''; UPDATE u SET password=NULL; END $$`,
		"-- ALTER ROLE a PASSWORD '«x»'\nUPDATE u SET password = '«y»'",
		`UPDATE u SET password = NULL; DROP TABLE a`,
		`SELECT 'password '; DROP TABLE a; SELECT ''`,
		`SELECT 1 AS "password '"; DROP TABLE a; --'`,
		`SELECT 1 AS password$$; DROP TABLE a; --$$`,
		"-- password '\nDROP TABLE a; --'",
		`SELECT 'a\' PASSWORD '; DROP TABLE a; --'`, // with standard_conforming_strings off
	} {
		sql := strings.NewReplacer("«", "", "»", "").Replace(marked)
		want := secret.ReplaceAllString(marked, redacted)
		if got := (redactor{}).hide(sql); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

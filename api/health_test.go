package api_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/pki"
)

func TestAlertsUseTheThresholdsOfStatus(t *testing.T) {
	rules, err := os.ReadFile("../assets/prometheus/rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		fmt.Sprintf("wraparound_age > %ge9 ", api.WraparoundWarning/1e9),
		fmt.Sprintf("wraparound_age > %ge9\n", api.WraparoundCritical/1e9),
		fmt.Sprintf("(pgha_postgres_connections) > %g ", api.ConnectionsWarning/100.0),
		fmt.Sprintf("pgha_disk_size_bytes < %g\n", api.DiskCritical/100.0),
		fmt.Sprintf(`{certificate!="ca"} - time()) < %g * 86400`, api.CertificateWarning.Hours()/24),
		fmt.Sprintf(`{certificate="ca"} - time()) < %g * 86400`, pki.CARotationWindow.Hours()/24),
		fmt.Sprintf("(pgha_backup_wal_waiting_seconds) > %g\n", api.ArchiveMaxDelay.Seconds()),
		fmt.Sprintf("(pgha_backup_last_success_timestamp_seconds)) > %g * 3600", api.BackupMaxAge.Hours()),
		fmt.Sprintf("(pgha_backup_check_last_success_timestamp_seconds)) > %g * 86400", api.RestoreCheckMaxAge.Hours()/24),
		fmt.Sprintf("(pgha_backup_key_expiry_timestamp_seconds) - time() < %g * 86400", api.StoreKeyWarning.Hours()/24),
	} {
		if !strings.Contains(string(rules), want) {
			t.Errorf("no alert has %q", want)
		}
	}
}

package boltfile_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestReadAheadLastsUntilTheLastScanEnds(t *testing.T) {
	fulltest.Only(t)
	db, err := boltfile.Open(t.TempDir(), boltfile.MapsFile, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer boltfile.Close(db)
	tx, err := db.Begin(false)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	flags := regexp.MustCompile(fmt.Sprintf(`(?ms)^0*%x-.*?VmFlags:(.*?)$`, db.Info().Data))
	isRandom := func() bool {
		mappings, _ := os.ReadFile("/proc/self/smaps")
		found := flags.FindSubmatch(mappings)
		if found == nil {
			t.Skip("the kernel does not report the flags of mappings")
		}
		return strings.Contains(string(found[1]), " rr")
	}
	stopFirst, stopSecond := boltfile.ReadAhead(tx), boltfile.ReadAhead(tx)
	if stopFirst(); isRandom() {
		t.Error("read-ahead is disabled during a scan")
	}
	if stopSecond(); !isRandom() {
		t.Error("read-ahead is enabled after the last scan")
	}
}

package backup_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// changingStore returns its listings in turn, and then repeats the last one. Multiples of 10 are full backups.
type changingStore struct {
	backup.Local
	listings [][]uint64
}

func (s *changingStore) Names(string) (names []string, _ error) {
	for _, number := range s.listings[0] {
		names = append(names, backup.FileName(number, number%10 == 0))
	}
	if len(s.listings) > 1 {
		s.listings = s.listings[1:]
	}
	return names, nil
}

func TestListOfADirectoryThatIsBeingWritten(t *testing.T) {
	for name, test := range map[string]struct {
		listings [][]uint64
		want     []uint64
	}{
		"each listing skips a new log": {[][]uint64{{10, 12}, {10, 11, 12, 14}}, []uint64{10, 11, 12}},
		"a log is missing":             {[][]uint64{{10, 12}}, []uint64{10, 12}},
		"the chain is replaced":        {[][]uint64{{10, 12, 13}, {10, 13}, {20}}, []uint64{20}},
	} {
		files, err := backup.List(&changingStore{listings: test.listings}, "dir")
		var got []uint64
		for _, f := range files {
			got = append(got, f.Number)
		}
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, test.want)
		}
	}
}

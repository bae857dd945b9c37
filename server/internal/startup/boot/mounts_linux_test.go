package boot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckMounted(t *testing.T) {
	top := resolve(t.TempDir())
	for _, err := range []error{
		os.MkdirAll(filepath.Join(top, "disk/old/wal"), 0o700),
		os.WriteFile(filepath.Join(top, "disk/old/wal/superblock.a"), nil, 0o600),
		os.Symlink("disk", filepath.Join(top, "link")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(top)
	const (
		root = "/dev/a / ext4 rw 0 0\n"
		disk = "/dev/b TOP/disk ext4 nofail 0 0\n"
	)
	for _, c := range []struct {
		name, data, fstab, unit, mounted string
		waits                            bool
	}{
		{name: "not mounted", data: "TOP/disk/a/b", fstab: root + disk, mounted: root, waits: true},
		{name: "the mount point itself", data: "TOP/disk", fstab: "/dev/b\tTOP/disk/\text4", mounted: root, waits: true},
		{name: "a relative path", data: "disk/a", fstab: disk, mounted: root, waits: true},
		{name: "through a link", data: "TOP/link/a", fstab: disk, mounted: root, waits: true},
		{name: "a disk for the log", data: "TOP/disk", fstab: "/dev/c TOP/disk/wal xfs", mounted: root + disk, waits: true},
		{name: "a space", data: "TOP/a b/c", fstab: `/dev/b TOP/a\040b ext4`, mounted: root, waits: true},
		{name: "a mount unit", data: "TOP/disk/a", unit: "[Mount]\nWhere=TOP/disk\n", mounted: root, waits: true},
		{name: "mounted", data: "TOP/disk/a", fstab: root + disk, mounted: root + disk},
		{name: "mounted through a link", data: "TOP/disk/a", fstab: "/dev/b TOP/link ext4", mounted: root + disk},
		{name: "nested volume", data: "TOP/disk/a", fstab: disk, mounted: root + "/dev/c TOP/disk/a xfs"},
		{name: "existing WAL", data: "TOP/disk/old", fstab: disk, mounted: root},
		{name: "not to be mounted at boot", data: "TOP/disk/a", fstab: "/dev/b TOP/disk ext4 user,noauto 0 0", mounted: root},
		{name: "a similar name", data: "TOP/disk2", fstab: disk, mounted: root},
		{name: "a comment, and swap", data: "TOP/disk", fstab: " #" + disk + "/dev/c none swap", mounted: root},
		{name: "no /proc", data: "TOP/disk", fstab: disk},
	} {
		file := func(text string) *fstest.MapFile {
			return &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "TOP", strings.ReplaceAll(top, " ", `\040`)))}
		}
		unit := &fstest.MapFile{Data: []byte(strings.ReplaceAll(c.unit, "TOP", top))} // a unit does not escape spaces
		machine := fstest.MapFS{"etc/fstab": file(c.fstab), "proc/self/mounts": file(c.mounted),
			"etc/systemd/system/local-fs.target.wants/disk.mount": unit}
		err := (&Waiter{Limit: 1}).CheckMounted(machine, strings.ReplaceAll(c.data, "TOP", top))
		if (err != nil) != c.waits || isTemporary(err) != c.waits {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Disabling the startup wait also disables the mount check. An fstab entry may be stale, and the operator may be unable to edit it.
func TestMountsAreIgnoredWithoutAWait(t *testing.T) {
	top := resolve(t.TempDir())
	machine := fstest.MapFS{
		"etc/fstab":        {Data: []byte("/dev/b " + strings.ReplaceAll(top, " ", `\040`) + " ext4 nofail")},
		"proc/self/mounts": {Data: []byte("/dev/a / ext4 rw")},
	}
	for w, wantErr := range map[*Waiter]bool{nil: false, {Limit: 0}: false, {Limit: 1}: true} {
		if err := w.CheckMounted(machine, top); (err != nil) != wantErr {
			t.Errorf("%+v: %v", w, err)
		}
	}
}

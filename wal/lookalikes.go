package wal

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/vfs"
)

// lookalikesNamed bounds the names in the text of DescribeStrayFiles.
const lookalikesNamed = 4

// DescribeStrayFiles returns a message for the operator about files in dir that look like renamed segments, such as
// 0000000000000001.wal.1.gz. They may hold the entries that a corrupt log lacks. It returns "" if there are none, or
// the directory cannot be listed. If fs is nil, the OS file system is used.
func (*privateLog) DescribeStrayFiles(fs vfs.FS, dir string) string {
	names, _ := orOS(fs).List(dir)
	names = slices.DeleteFunc(names, func(name string) bool {
		id, added, found := strings.Cut(name, segmentSuffix)
		_, isSegment := parseSegmentName(id + segmentSuffix)
		return !found || !isSegment || added == "" || added == tempSuffix
	})
	if len(names) == 0 {
		return ""
	}
	list := fmt.Sprintf("%q", names[:min(len(names), lookalikesNamed)])
	if list = strings.Trim(list, "[]"); len(names) > lookalikesNamed {
		list += fmt.Sprintf(" and %d more", len(names)-lookalikesNamed)
	}
	return fmt.Sprintf("%s has files that look like segments renamed or compressed by another program (%s): restore them "+
		"while the node is stopped; see \"Files changed under a node\" in docs/incidents.md", dir, list)
}

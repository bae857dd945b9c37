package wire

import (
	"bytes"
	"strings"
)

const (
	layoutsPrefix = "types"
	// LayoutsBytesMax is the largest body of a LayoutsFrame. It bounds the work of a comparison.
	LayoutsBytesMax = 64 << 10
)

// LayoutsFrame describes the client's types for the following requests of a command; see
// typed.Declaration.Layouts. Layouts that exceed the limit are sent as "", which means unknown.
//
// Like a trace frame, it has the form of a probe with ID 0, so it needs no negotiation.
func LayoutsFrame(command, layouts string) Frame {
	payload := layoutsPrefix + command + " "
	if Overhead+len(payload)+len(layouts) <= LayoutsBytesMax {
		payload += layouts
	}
	return Frame{Kind: Read, Request: Probe(0).Request, Payload: []byte(payload)}
}

// IsLayouts reports whether f is a LayoutsFrame.
func (f *Frame) IsLayouts() bool {
	return f.isProbe(layoutsPrefix) && len(f.Payload) <= LayoutsBytesMax
}

// ParseLayouts returns the arguments of LayoutsFrame.
func (f *Frame) ParseLayouts() (command, layouts string) {
	command, layouts, _ = strings.Cut(string(f.Payload[len(layoutsPrefix):]), " ")
	return command, layouts
}

func (f *Frame) isProbe(prefix string) bool {
	return f.Group == ProbeGroup && f.Kind == Read && bytes.HasPrefix(f.Payload, []byte(prefix))
}

package report

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Sizes of a picture, in its own units.
const (
	pictureWidth = 720
	nameWidth    = 190 // left of the bars
	valueWidth   = 80  // right of the longest one
	barHeight    = 16
	barStep      = 21
	headStep     = 30
)

// style gives the pictures colours that can be read on a light page and on a dark one.
const style = `<style>
text { font: 13px system-ui, sans-serif; fill: #24292f }
.head { font-weight: 600 }
.value { font-size: 12px }
.bar { fill: #9aa4ae }
.connect { fill: #0b7285 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .bar { fill: #6e7681 } .connect { fill: #3bc9db } }
</style>
`

// HeadlinePicture is the file of the picture for the README.
const HeadlinePicture = "headlines.svg"

// WritePictures writes one picture for each kind of system into directory, and the headline picture,
// which shows headlineRows of headlineKind.
func (r *Report) WritePictures(directory, headlineKind string, headlineRows []string) error {
	pictures := make(map[string]string)
	for _, kind := range r.kinds() {
		pictures[pictureName(kind)] = r.picture(kind, func(string) bool { return true })
	}
	pictures[HeadlinePicture] = r.picture(headlineKind, func(row string) bool { return slices.Contains(headlineRows, row) })
	for name, picture := range pictures {
		if err := os.WriteFile(filepath.Join(directory, name), []byte(picture), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// picture draws a group of bars for each wanted row. Each group is scaled to its own longest bar,
// because rows differ far more than systems do.
func (r *Report) picture(kind string, wanted func(row string) bool) string {
	systems := r.of(kind)
	body := new(strings.Builder)
	y := 0
	for _, row := range r.Rows {
		var longest float64
		for _, s := range systems {
			f, _ := r.figure(s.Name, row.Name)
			longest = max(longest, f.perSecond)
		}
		if longest == 0 || !wanted(row.Name) {
			continue
		}
		y += headStep
		fmt.Fprintf(body, "<text class=\"head\" x=\"0\" y=\"%d\">%s</text>\n", y-9, html.EscapeString(row.Name))
		for _, s := range systems {
			f, ok := r.figure(s.Name, row.Name)
			if !ok {
				continue
			}
			width := f.perSecond / longest * (pictureWidth - nameWidth - valueWidth)
			class := "bar"
			if strings.HasPrefix(s.Name, "connect") {
				class += " connect"
			}
			fmt.Fprintf(body, "<text x=\"0\" y=\"%d\">%s</text>", y+barHeight-4, html.EscapeString(s.Title))
			fmt.Fprintf(body, "<rect class=\"%s\" x=\"%d\" y=\"%d\" width=\"%.1f\" height=\"%d\" rx=\"2\"/>", class, nameWidth, y, width,
				barHeight)
			fmt.Fprintf(body, "<text class=\"value\" x=\"%.1f\" y=\"%d\">%s</text>\n", nameWidth+width+6, y+barHeight-4,
				thousands(f.perSecond))
			y += barStep
		}
	}
	return fmt.Sprintf("<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %d\" width=\"%d\" height=\"%d\" role=\"img\">\n"+
		"<title>%s, requests per second</title>\n%s%s</svg>\n", pictureWidth, y+4, pictureWidth, y+4,
		html.EscapeString(capital(kind)), style, body)
}

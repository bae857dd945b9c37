package report

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strings"
)

// Chart dimensions, in SVG user units.
const (
	chartWidth = 720
	nameWidth  = 190 // space for labels to the left of the bars
	valueWidth = 80  // space for the value to the right of the longest bar
	barHeight  = 16
	barStep    = 21
	headStep   = 30
)

// style supports both light and dark themes.
const style = `<style>
text { font: 13px system-ui, sans-serif; fill: #24292f }
.head { font-weight: 600 }
.value { font-size: 12px }
.bar { fill: #9aa4ae }
.connect { fill: #0b7285 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .bar { fill: #6e7681 } .connect { fill: #3bc9db } }
</style>
`

// WriteCharts writes one SVG chart for each kind of system into directory.
func (r *Report) WriteCharts(directory string) error {
	for _, kind := range r.kinds() {
		file := filepath.Join(directory, chartName(kind))
		if err := os.WriteFile(file, []byte(r.chart(kind)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// chart draws a group of bars for each row. Each group is scaled to its longest bar, because throughput varies far more
// between rows than between systems.
func (r *Report) chart(kind string) string {
	systems := r.systemsOf(kind)
	body := new(strings.Builder)
	y := 0
	for _, row := range r.Rows {
		var longest float64
		for _, s := range systems {
			f, _ := r.summary(s.Name, row.Name)
			longest = max(longest, f.perSecond)
		}
		if longest == 0 {
			continue
		}
		y += headStep
		fmt.Fprintf(body, "<text class=\"head\" x=\"0\" y=\"%d\">%s</text>\n", y-9, html.EscapeString(row.Name))
		for _, s := range systems {
			f, ok := r.summary(s.Name, row.Name)
			if !ok {
				continue
			}
			width := f.perSecond / longest * (chartWidth - nameWidth - valueWidth)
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
		"<title>%s, requests per second</title>\n%s%s</svg>\n", chartWidth, y+4, chartWidth, y+4,
		html.EscapeString(capitalize(kind)), style, body)
}

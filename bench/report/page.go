package report

import (
	"cmp"
	"fmt"
	"os"
	"strings"
)

// Sections maps section names to generated Markdown. In a page, two HTML comments delimit each section:
//
//	<!-- measured: NAME -->
//	<!-- end -->
//
// A section whose text is empty is left unchanged.
type Sections map[string]string

const (
	sectionBegin = "<!-- measured: "
	commentEnd   = " -->\n"
	sectionEnd   = "<!-- end -->"
)

// Section returns the current text of a page's section, or "" if there is none.
func Section(page, name string) string {
	_, rest, _ := strings.Cut(page, sectionBegin+name+commentEnd)
	text, _, _ := strings.Cut(rest, sectionEnd)
	return text
}

// Check is a dry run of Update.
func (s Sections) Check(path string) error {
	_, err := s.read(path)
	return err
}

// Update replaces the sections of a page.
func (s Sections) Update(path string) error {
	updated, err := s.read(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(updated), 0o644)
}

// read returns a page with its sections replaced.
func (s Sections) read(path string) (string, error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	updated, err := s.replace(string(page))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return updated, nil
}

func (s Sections) replace(page string) (string, error) {
	b := new(strings.Builder)
	found := false
	for {
		before, rest, more := strings.Cut(page, sectionBegin)
		b.WriteString(before)
		if !more {
			break
		}
		name, rest, named := strings.Cut(rest, commentEnd)
		old, after, ended := strings.Cut(rest, sectionEnd)
		text, known := s[name]
		if !named || !ended || !known || strings.Contains(old, sectionBegin) {
			return "", fmt.Errorf("the section %.40q has no end, or there is none of this name", name)
		}
		found = found || text != ""
		fmt.Fprintf(b, "%s%s%s%s%s", sectionBegin, name, commentEnd, cmp.Or(text, old), sectionEnd)
		page = after
	}
	if !found {
		return "", fmt.Errorf("there is no line %sNAME%s", sectionBegin, strings.TrimSuffix(commentEnd, "\n"))
	}
	return b.String(), nil
}

package manual_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// codeBlock is a fenced block of a page.
type codeBlock struct {
	language, code string
	before, after  string // the adjacent paragraphs
}

var (
	fencedBlock = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	nodeInBold  = regexp.MustCompile(`\*\*[Oo]n (a|each|members|one|that|the) [^*]+\*\*`)
)

func parseBlocks(text string) (found []codeBlock) {
	prose := fencedBlock.Split(text, -1)
	for i, match := range fencedBlock.FindAllStringSubmatch(text, -1) {
		paragraphs := strings.Split(strings.TrimSpace(prose[i]), "\n\n")
		after, _, _ := strings.Cut(strings.TrimSpace(prose[i+1]), "\n\n")
		found = append(found, codeBlock{language: match[1], code: match[2], before: paragraphs[len(paragraphs)-1], after: after})
	}
	return found
}

// isForNode reports whether the block runs on a Linux node instead of the workstation; see "Where commands run" in deploy.md.
func (b codeBlock) isForNode() bool { return nodeInBold.MatchString(b.before) }

// shellRules match what fails in an interactive zsh, or with the BSD tools of macOS. They apply to code without its quoted text.
var shellRules = []struct {
	problem         string
	pattern         *regexp.Regexp
	isAllowedOnNode bool
}{
	{"a comment, which zsh passes to the command", regexp.MustCompile(`(?m)(^|[\s;])#.*`), false},
	{"word splitting, which zsh does not do", regexp.MustCompile(`(\bset --|\bfor \w+ in) \$\{?\w+`), false},
	{"a variable that is special in zsh", regexp.MustCompile(`\b(status|path)=|\bread( -\w+)*( \w+)* (status|path)\b`), false},
	{"an unquoted pattern, which zsh rejects if no file matches", regexp.MustCompile(`\S*[\w/=.]([*?]|\[\S*\])\S*|\s\*\.\S+`), true},
	{"a GNU option or program", regexp.MustCompile(`(?m)(?:^|[\s(|;&])(?:` + strings.Join([]string{
		`head [^|;&\n]*-[cn] ?-\d`,
		`sed [^|;&\n]*-[a-zA-Z]*i\b`,
		`(?:cp|mv|ln) [^|;&\n]*-[a-zA-Z]*[tT]\b`,
		`(?:date|xargs) [^|;&\n]*-d`,
		`stat [^|;&\n]*-c`,
		`grep [^|;&\n]*-[a-zA-Z]*P`,
		`du [^|;&\n]*-[a-zA-Z]*b`,
		`base64 [^|;&\n]*-w`,
		`ping [^|;&\n]*-M`,
		`install [^|;&\n]*-D`,
		`find [^|;&\n]*-printf`,
		`tar [^|;&\n]*--keep-directory-symlink`,
		`(?:cat|chmod|chown|cp|cut|date|df|du|head|ln|ls|mkdir|mv|rm|sed|stat|tail|touch|wc) [^|;&\n]*--\w+`,
		`(?:nproc|sha256sum|shuf|tac|timeout)(?:\s|$)`,
	}, "|") + `)`), true},
}

// quotedText also matches parameter expansions and conditions, in which # and * are operators.
var quotedText = regexp.MustCompile(`'[^']*'|"(?:[^"\\]|\\.)*"|\$\{\w+[#%][^}]*\}|\[\[ .*? \]\]`)

// shellProblems returns the reasons why a block cannot be pasted.
func shellProblems(block codeBlock) (problems []string) {
	code := quotedText.ReplaceAllString(block.code, "Q")
	for _, rule := range shellRules {
		if rule.isAllowedOnNode && block.isForNode() {
			continue
		}
		if match := rule.pattern.FindString(code); match != "" {
			problems = append(problems, rule.problem+": "+strings.TrimSpace(match))
		}
	}
	return problems
}

// Every shell block of every page must work when it is pasted into the default shell of macOS.
func TestShellBlocksCanBePasted(t *testing.T) {
	checked := 0
	err := filepath.WalkDir(repository, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != repository && (isForeign(d.Name()) || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}

		text, err := os.ReadFile(path)
		for _, block := range parseBlocks(string(text)) {
			if !slices.Contains([]string{"sh", "bash", "zsh", "shell"}, block.language) {
				continue
			}
			checked++
			for _, problem := range shellProblems(block) {
				t.Errorf("%s has %s\n%s", path, problem, block.code)
			}
		}
		return err
	})
	if err != nil || checked == 0 {
		t.Fatalf("checked %d blocks: %v", checked, err)
	}
}

func TestShellRules(t *testing.T) {
	for _, test := range []struct{ before, code, want string }{
		{"", "mv certs/ca.key .   # keep it outside", "comment"},
		{"Run **on each node:**", "# as root\nls", "comment"},
		{"", "set -- $reply", "word splitting"},
		{"", "read -r status id", "special in zsh"},
		{"", "curl http://127.0.0.1:7301/query?name=ann", "unquoted pattern"},
		{"", "rm *.wal", "unquoted pattern"},
		{"", "head -c -1 value | live", "GNU"},
		{"", "sed -i s/a/b/ file", "GNU"},
		{"", "find . -exec mv -t old {} +", "GNU"},
		{"", "cp --archive a b", "GNU"},
		{"", "timeout 5 connect status", "GNU"},
		{"Run **on each node:**", "mv -t old /var/lib/queue/*", ""},
		{"", `curl 'http://127.0.0.1:7301/query?name=ann' -d "a # b"`, ""},
		{"", "next=${response#* }; head -c 1 value; connect status --timeout 5m", ""},
	} {
		got := strings.Join(shellProblems(codeBlock{before: test.before, code: test.code}), "; ")
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%q: got the problems %q, want %q", test.code, got, test.want)
		}
	}
}

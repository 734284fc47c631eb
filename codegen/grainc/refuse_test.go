package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// refusal is a package with something that grainc refuses, and what it says of it: the reason with the fix.
type refusal struct {
	name, source string
	want         []string
}

// rewrite regenerates the transcript of all refusals.
var rewrite = flag.Bool("rewrite", false, "regenerate testdata/refusals.txt")

// What is refused is refused in the words, and at the positions, of the transcript.
func TestRefusals(t *testing.T) {
	t.Parallel()

	got := refuses(t, slices.Concat(refusals, latticeRefusals, warnings, changes, storedChanges))
	const transcript = "testdata/refusals.txt"
	if *rewrite {
		require.NoError(t, os.WriteFile(transcript, []byte(got), 0o644))
	}

	require.Equal(t, read(t, transcript), got, "run go test ./codegen/grainc -run TestRefusals -rewrite and look at the difference")
}

// refuses runs grainc over all the packages, and returns what it says of each.
func refuses(t *testing.T, refusals []refusal) string {
	t.Helper()

	dir, path := scratch(t)
	var args []string
	for _, r := range refusals {
		imports := ""
		body := strings.ReplaceAll(r.source, "SCRATCH", path)
		for strings.HasPrefix(body, "import") {
			line, rest, _ := strings.Cut(body, "\n")
			imports = imports + line + "\n"
			body = rest
		}

		for _, always := range []string{"context", "github.com/martinelli-go/martinelli/grains"} {
			if name := always[strings.LastIndexByte(always, '/')+1:]; strings.Contains(body, name+".") {
				imports += "import \"" + always + "\"\n"
			}
		}

		write(t, "package x\n"+imports+body+"\n", dir, r.name, "x.go")
		for name, text := range otherFiles[r.name] {
			write(t, text, dir, r.name, name)
		}

		if text := lockFiles[r.name]; text != "" {
			write(t, text, dir, r.name, "grain_gen.lock")
		}

		args = append(args, "./"+r.name)
	}

	code, _, errs := command(t, dir, args...)
	require.Equal(t, 1, code)
	lines := map[string][]string{}
	for line := range strings.Lines(errs) {
		name, rest, _ := strings.Cut(line, "/x.go:")
		name = name[strings.LastIndexByte(name, '/')+1:]
		require.NotEmpty(t, rest, "a message without a position: %s", line)
		lines[name] = append(lines[name], strings.TrimSpace(rest))
	}

	var transcript strings.Builder
	for _, r := range refusals {
		t.Run(r.name, func(t *testing.T) {
			all := strings.Join(lines[r.name], "\n")
			for _, want := range r.want {
				require.Contains(t, all, want)
			}

			if r.name != "typeerror" {
				require.Len(t, lines[r.name], len(r.want), "no more than these:\n%s", all)
			}
		})

		fmt.Fprintf(&transcript, "%s\n", r.name)
		for _, line := range lines[r.name] {
			fmt.Fprintf(&transcript, "\t%s\n", strings.ReplaceAll(line, path, "SCRATCH"))
		}
	}

	return transcript.String()
}

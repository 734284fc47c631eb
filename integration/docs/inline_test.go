package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// inlineCommands returns the arguments of each distinct use of a program inside the sentences and tables of the pages.
func inlineCommands(t *testing.T, pages []page, program string) []string {
	t.Helper()

	var uses []string
	for _, p := range pages {
		for _, span := range code.FindAllString(p.text, -1) {
			if args, ok := strings.CutPrefix(span, "`"+program+" "); ok {
				uses = append(uses, strings.TrimSuffix(args, "`"))
			}
		}
	}

	require.NotEmpty(t, uses)
	slices.Sort(uses)
	return slices.Compact(uses)
}

// In an application's module, go doc may take a short name such as "cluster" for a package of another dependency.
func TestInlineGoDocCommandsFindTheirPackage(t *testing.T) {
	t.Parallel()

	application := t.TempDir()
	newModule(t, application)

	// An application has these packages only after it has added their modules.
	modules := map[string]string{"grpcapi": "cluster/grpcapi", "state/postgres": "grains/state/postgres"}
	for _, args := range inlineCommands(t, manual(t), "go doc") {
		t.Run(args, func(t *testing.T) {
			dir := application
			if folder, ok := modules[args]; ok || strings.HasPrefix(args, "./") || strings.HasPrefix(args, "-C ") {
				dir = filepath.Join("../..", folder)
			}

			first, _, _ := strings.Cut(command(t, dir, nil, strings.Fields("go doc "+args)...), "\n")
			if strings.HasPrefix(first, "package ") { // the documentation of a command has no package clause
				require.Contains(t, first, own)
			}
		})
	}
}

func TestInlineMakeCommandsNameTargets(t *testing.T) {
	t.Parallel()
	makefile, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	benchmarks := benchmarkNames(t)
	isTarget := regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	for _, args := range inlineCommands(t, allPages(t), "make") {
		for word := range strings.FieldsSeq(args) {
			if !isTarget.MatchString(word) { // a variable or a placeholder
				break
			}

			if name, ok := strings.CutPrefix(word, "bench-"); ok && benchmarks[name] {
				word = "bench-%"
			}
			assert.True(t, strings.Contains(string(makefile), "\n"+word+":"), "make %s: there is no target %s", args, word)
		}
	}
}

// benchmarkNames returns the names that the pattern rule bench-% accepts.
func benchmarkNames(t *testing.T) map[string]bool {
	t.Helper()
	declaration := regexp.MustCompile(`Name: +"bench[ /]([a-z-]+)"`)
	names := map[string]bool{}

	require.NoError(t, filepath.WalkDir("../bench", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && changesMeanwhile(d.Name()) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") {
			return err
		}

		text, err := os.ReadFile(path)
		for _, found := range declaration.FindAllSubmatch(text, -1) {
			names[string(found[1])] = true
		}
		return err
	}))
	return names
}

// A command's help lists its flags, and an unknown command fails.
func TestInlineSiloctlCommandsAndFlagsExist(t *testing.T) {
	t.Parallel()

	siloctl := filepath.Join(t.TempDir(), "siloctl.exe")
	command(t, "../..", nil, "go", "build", "-o", siloctl, "./cluster/siloctl")

	for _, args := range inlineCommands(t, manual(t), "siloctl") {
		words := strings.Fields(args)
		help := command(t, "", nil, siloctl, words[0], "--help")
		for _, word := range words[1:] {
			if strings.HasPrefix(word, "--") {
				assert.Regexp(t, `(?m)^  `+regexp.QuoteMeta(word)+`\s`, help, "siloctl %s: there is no flag %s", args, word)
			}
		}
	}
}

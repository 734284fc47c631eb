package faults_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A Switch that is read like a bool would work in any build.
func TestSwitchesAreReadByOn(t *testing.T) {
	module := os.DirFS("../../..")
	sources := map[string]string{}
	comment := regexp.MustCompile(`(?m)^\s*//.*$`)
	require.NoError(t, fs.WalkDir(module, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && slices.Contains([]string{"testdata", "node_modules", "bin", ".git"}, d.Name()) {
			return fs.SkipDir // other tests make and remove directories there
		}
		if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return err
		}

		source, err := fs.ReadFile(module, name)
		sources[path.Dir(name)] += comment.ReplaceAllString(string(source), "")
		return err
	}))

	declaration := regexp.MustCompile(`(\w[\w, ]*?) +(?:faults|mutations)\.Switch\b`)
	switches := 0
	for pkg, source := range sources {
		if !strings.Contains(source, "machine/faults") {
			continue
		}

		for _, declared := range declaration.FindAllStringSubmatch(source, -1) {
			for name := range strings.SplitSeq(declared[1], ", ") {
				switches++
				inCondition := regexp.MustCompile(`\.` + name + `( &&| \|\|| \{|:)`)
				require.Empty(t, inCondition.FindString(source), "%s: call On", pkg)
				require.True(t, strings.Contains(source, "."+name+".On()"), "%s never calls %s.On", pkg, name)
			}
		}
	}

	require.Greater(t, switches, 60)
}

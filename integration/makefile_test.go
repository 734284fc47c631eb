package integration

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// testedBy returns the packages of this module that a target of the Makefile gives to go test first.
func testedBy(t *testing.T, target string) []string {
	t.Helper()

	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("make is not installed")
	}

	dry := exec.Command("make", "--dry-run", "-C", "..", target, "PKG=")
	dry.Env = append(os.Environ(), "MAKEFLAGS=") // those of the make that runs this test
	out, err := dry.CombinedOutput()
	require.NoError(t, err, "%s", out)

	var packages []string
	for word := range strings.FieldsSeq(regexp.MustCompile(`(?m)^.* test -vet=off .*$`).FindString(string(out))) {
		if path, ok := strings.CutPrefix(word, "./"); ok {
			packages = append(packages, path)
		}
	}

	slices.Sort(packages)
	return slices.Compact(packages)
}

func TestMakeTestCoversThePackagesForApplications(t *testing.T) {
	t.Parallel()

	page, err := os.ReadFile("../docs/stability.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Packages for applications\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile("(?m)^\\| (`[^|]*`) \\|").FindAllStringSubmatch(section, -1)
	require.NotEmpty(t, rows)

	// A package without tests of its own is covered by the tests that import it.
	packages, covered := list(t), []string{"grains/state/postgres", "cluster/grpcapi"} // modules of their own, whose targets make test calls

	// its dependencies compile the silo again, so it is a part of make check-release
	covered = append(covered, "grains/files/s3")
	covered = append(covered, "grains/grpcgrain") // test-grpc has its tests
	for _, path := range testedBy(t, "test-quick") {
		p := packages[path]
		for _, imported := range slices.Concat(p.TestImports, p.XTestImports) {
			covered = append(covered, path)
			if other := strings.TrimPrefix(imported, module); !packages[other].hasTests() {
				covered = append(covered, other)
			}
		}
	}

	for _, row := range rows {
		for path := range strings.SplitSeq(strings.ReplaceAll(row[1], "`", ""), ", ") {
			require.True(t, slices.Contains(covered, path), "add the tests of %s to QUICK in the Makefile", path)
		}
	}
}

func TestEachPackageIsInMakeTestOrInMakeTestAll(t *testing.T) {
	t.Parallel()

	var all []string
	for path, p := range list(t, "GOFLAGS=-buildvcs=false -tags=faults") { // as the Makefile does
		if p.hasTests() {
			all = append(all, path)
		}
	}

	require.ElementsMatch(t, all, slices.Concat(testedBy(t, "test-quick"), testedBy(t, "test-rest")))
}

func (l listed) hasTests() bool { return len(l.TestImports)+len(l.XTestImports) > 0 }

// Without its package in INSIDE, a test with the tag would never run. Without the tag it would cost minutes.
func TestTestsInsideHaveTheirTag(t *testing.T) {
	t.Parallel()

	makefile, err := os.ReadFile("../Makefile")
	require.NoError(t, err)
	inside := strings.Fields(string(regexp.MustCompile(`(?m)^INSIDE := (.*)$`).FindSubmatch(makefile)[1]))
	with := list(t, "GOFLAGS=-buildvcs=false -tags=inside")
	for path, p := range list(t, "GOFLAGS=-buildvcs=false") {
		if slices.Contains(inside, path) {
			require.Empty(t, p.TestGoFiles, "begin these files of %s with //go:build inside", path)
		} else {
			require.Equal(t, p.TestGoFiles, with[path].TestGoFiles, "add %s to INSIDE in the Makefile", path)
		}
	}
}

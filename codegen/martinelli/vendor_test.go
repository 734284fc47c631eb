package main

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// vendoring has a small substitute for a clone, and an application that prints a constant of it. integration/release/firsthour
// has the real ones.
type vendoring struct {
	t          *testing.T
	clone, app string
}

func newVendoring(t *testing.T) vendoring {
	v := vendoring{t, filepath.Join(t.TempDir(), "my clone"), t.TempDir()}
	require.NoError(t, files{
		"go.mod":                        []byte("module " + framework + "\ngo 1.27.0\n"),
		".gitignore":                    []byte("*.env\nnode_modules\n"),
		"grains/grains.go":              []byte("package grains\nconst Version = 1\n"),
		"grains/grains_test.go":         []byte("package grains\n"),
		"grains/testdata/a":             nil,
		"grains/s3/go.mod":              []byte("module " + framework + "/grains/s3\ngo 1.27.0\n"),
		"grains/s3/s3.go":               []byte("package s3\n"),
		"docs/README.md":                nil,
		"integration/a.go":              nil,
		"cluster/web/node_modules/a.js": nil,

		"codegen/martinelli/template/.gitignore":        nil,
		"codegen/martinelli/template/list/list_test.go": nil,
	}.write(v.clone))

	require.NoError(t, files{
		"go.mod": []byte("module shop\ngo 1.27.0\n"),
		"main.go": []byte("package main\nimport \"" + framework + "/grains\"\nimport _ \"" +
			framework + "/grains/s3\"\nfunc main() { print(grains.Version) }\n"),
	}.write(v.app))

	t.Chdir(v.app)
	t.Setenv("GOPROXY", "off")

	for _, sub := range []string{"", "/grains/s3"} {
		v.run("go", "mod", "edit", "-require", framework+sub+"@v0.0.0", "-replace", framework+sub+"="+v.clone+sub)
	}

	return v
}

func (v vendoring) run(name string, args ...string) string {
	v.t.Helper()
	said, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(v.t, err, "%s", said)
	return string(said)
}

func (v vendoring) vendor(code int, args ...string) string {
	v.t.Helper()
	var said bytes.Buffer
	require.Equal(v.t, code, run(v.t.Context(), append([]string{"vendor"}, args...), &said, &said), &said)
	return said.String()
}

func (v vendoring) read(dir string) files {
	all, err := readFiles(os.DirFS(filepath.Join(v.app, dir)), ".")
	require.NoError(v.t, err)
	return all
}

func TestVendorCopiesWhatApplicationsNeed(t *testing.T) {
	for _, withGit := range []bool{false, true} {
		v := newVendoring(t)
		if withGit {
			require.NoError(t, files{"secret.env": nil, "deleted.go": nil}.write(v.clone))
			v.run("git", "-C", v.clone, "init")
			v.run("git", "-C", v.clone, "add", ".")
			v.run("git", "-C", v.clone, "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgSign=false", "commit", "-m", "All")
			require.NoError(t, os.Remove(filepath.Join(v.clone, "deleted.go")))
		}

		v.vendor(0)
		require.Equal(t, strings.Fields(`codegen/martinelli/template/.gitignore codegen/martinelli/template/list/list_test.go
			docs/README.md go.mod grains/grains.go grains/s3/go.mod grains/s3/s3.go`), slices.Sorted(maps.Keys(v.read(vendorDir))))
		require.Equal(t, withGit, bytes.Contains(v.read(".")["go.mod"], []byte("vendor: commit ")))
		require.NoError(t, os.RemoveAll(v.clone))
		v.run("go", "mod", "tidy")
		require.Equal(t, "1", v.run("go", "run", "."))
	}
}

func TestVendorUpgradesTheCopyAndAVendorDirectory(t *testing.T) {
	v := newVendoring(t)
	v.run("go", "mod", "vendor")
	v.vendor(0)
	before := v.read(".")["go.mod"]
	require.NoError(t, os.Remove(filepath.Join(v.clone, "docs/README.md")))
	require.NoError(t, files{"grains/grains.go": []byte("package grains\nconst Version = 2\n")}.write(v.clone))

	v.vendor(0, v.clone)
	require.Equal(t, "2", v.run("go", "run", "."))
	require.NotContains(t, v.read(vendorDir), "docs/README.md")
	require.NotEqual(t, before, v.read(".")["go.mod"], "dev would not notice the upgrade")
}

func TestWhatVendorRefusesChangesNothing(t *testing.T) {
	v := newVendoring(t)
	refuses := func(why string, args ...string) {
		before := v.read(".")
		require.Contains(t, v.vendor(1, args...), why)
		require.Equal(t, before, v.read("."))
	}

	refuses("does not have the module", t.TempDir())
	require.Contains(t, v.vendor(2, v.clone, "other"), `does not expect "other"`)
	require.NoError(t, files{vendorDir + "/notes.txt": []byte("mine")}.write(v.app))
	refuses("Move it away first")
	require.NoError(t, os.RemoveAll(vendorDir))
	v.vendor(0)
	refuses("already uses")
	require.NoError(t, files{vendorDir + "/.git": []byte("gitdir: a submodule")}.write(v.app))

	refuses("Move it away first", v.clone)
}

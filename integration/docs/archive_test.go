package docs

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

// A user's module takes this one from a module proxy: an archive of the checkout has all that it needs. Nothing
// has to be published for this, because the proxy is a directory.
func TestInstallFromAnArchive(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	proxy := t.TempDir()
	v := publish(t, root, proxy)

	cache := strings.TrimSpace(command(t, root, nil, "go", "env", "GOMODCACHE"))
	forget := func() {
		for _, path := range []string{v.Path + "@" + v.Version, "cache/download/" + v.Path + "/@v/" + v.Version + ".*"} {
			found, err := filepath.Glob(filepath.Join(cache, path))
			require.NoError(t, err)
			for _, path := range found {
				require.NoError(t, os.RemoveAll(path))
			}
		}
	}
	forget()
	t.Cleanup(forget)

	// What the module needs of others is in the cache after this, or comes from where it always does.
	dir := t.TempDir()
	newModule(t, dir)
	command(t, dir, nil, "go", "mod", "graph")

	// What the program of the README imports is listed and not built, which other tests do; the generator runs on a
	// package that imports little.
	dir = t.TempDir()
	for _, b := range manual(t)[0].blocks {
		if b.file != "" {
			require.NoError(t, os.WriteFile(filepath.Join(dir, b.file), []byte(b.text), 0o600))
		}
	}
	require.NoError(t, os.Mkdir(filepath.Join(dir, "greet"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "greet", "greet.go"), []byte(greet), 0o600))
	// The module cache was verified against go.sum. The checksum database would need the network, unless another test has cached its answers.
	offline := []string{
		"GOPROXY=file://" + proxy + ",file://" + filepath.Join(cache, "cache/download"), "GOSUMDB=off", "GOFLAGS=-modcacherw", "GOWORK=off",
	}
	command(t, dir, nil, "go", "mod", "init", "example.com/hello")
	command(t, dir, offline, "go", "get", "-tool", v.Path+"/codegen/grainc@"+v.Version)
	command(t, dir, offline, "go", "get", ".")
	command(t, dir, offline, "go", "generate", "./greet")
	require.Contains(t, command(t, dir, offline, "go", "list", "-deps", "."), v.Path+"/cluster/silo")
	command(t, dir, offline, "go", "vet", "./greet")
}

const greet = `package greet

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Greeter greets.
type Greeter interface {
	grains.Keyed[string]
	Hello(ctx context.Context) (string, error)
}

type greeter struct{ grains.Implements[Greeter] }

func (g *greeter) Hello(context.Context) (string, error) { return "Hello " + g.Key(), nil }
`

// publish puts the files of the checkout that git does not ignore into proxy. Their version has a name of its own, as
// Go remembers what it has seen of a version, and several checkouts may be tested on one machine.
func publish(t *testing.T, root, proxy string) module.Version {
	t.Helper()

	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skip("no git checkout: what belongs to the module cannot be told")
	}

	tree := t.TempDir()
	content := sha256.New()
	fmt.Fprintln(content, root)

	for path := range strings.SplitSeq(strings.TrimSuffix(command(t, root, nil, "git", "ls-files", "-zco", "--exclude-standard"), "\x00"), "\x00") {
		text, err := os.ReadFile(filepath.Join(root, path))
		if os.IsNotExist(err) {
			continue // removed, and not committed yet
		}

		require.NoError(t, err)
		fmt.Fprintln(content, path, len(text))
		content.Write(text)
		require.NoError(t, os.MkdirAll(filepath.Join(tree, filepath.Dir(path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(tree, path), text, 0o600))
	}

	v := module.Version{Path: strings.TrimSuffix(own, "/"), Version: fmt.Sprintf("v0.0.0-test.x%x", content.Sum(nil)[:8])}
	at := filepath.Join(proxy, v.Path, "@v")
	require.NoError(t, os.MkdirAll(at, 0o700))
	archive, err := os.Create(filepath.Join(at, v.Version+".zip"))
	require.NoError(t, err)
	defer archive.Close()

	require.NoError(t, zip.CreateFromDir(archive, v, tree))
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	require.NoError(t, err)

	for name, text := range map[string]string{
		"list": v.Version + "\n", v.Version + ".mod": string(mod),
		v.Version + ".info": fmt.Sprintf(`{"Version":%q,"Time":"2020-01-01T00:00:00Z"}`, v.Version),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(at, name), []byte(text), 0o600))
	}

	return v
}

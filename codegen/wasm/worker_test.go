package wasm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests in cluster/web/test/browser build such a worker, and run it.
func TestAWorkerHasOnlyTheTypesOfItsApplication(t *testing.T) {
	const things = "github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	app, err := findApplication(t.Context(), []string{"errors", things}, nil)
	require.NoError(t, err)
	require.Equal(t, []string{things}, app.Packages)
	require.Equal(t, []string{"Set", "Map", "Counter"}, app.Types)
}

func TestPackagesThatMakeNoWorker(t *testing.T) {
	require.ErrorContains(t, BuildWorker(t.Context(), []string{"errors"}, t.TempDir()), "has no generated Shared()")
	require.ErrorContains(t, BuildWorker(t.Context(), []string{"./missing"}, t.TempDir()), "find ./missing")

	for name, advice := range map[string]string{"main": "a package of their own", "old": "run go generate"} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "grain_gen.go"), []byte("package "+name+"\nfunc Shared() {}"), 0o600))
		require.ErrorContains(t, new(application).add(listedPackage{Name: name, Dir: dir}), advice)
	}
}

func TestAutoFindsThePackagesWithVariablesOrViews(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
	}

	generate := func(dir, name, sort string) {
		write(dir+"/grain_gen.go", "package "+name+"\nfunc Shared() {}\nfunc GrainSchema() { _ = Kind{Is: \""+sort+"\"} }")
	}

	found := func() []string {
		app, err := findApplication(t.Context(), []string{Auto}, nil)
		require.NoError(t, err)
		return app.Packages
	}

	write("web/index.html", "")
	t.Chdir(filepath.Join(root, "web"))
	_, err := findApplication(t.Context(), []string{Auto}, nil)
	require.ErrorContains(t, err, "there is no go.mod")

	write("go.mod", "module example.com/shop\ngo 1.27.0\n")
	generate(".", "main", "variable")
	generate("billing", "billing", "grain")
	generate("orders", "orders", "saga")
	require.Empty(t, found())

	generate("list", "list", "variable")
	generate("internal/totals", "totals", "view")
	require.Equal(t, []string{"example.com/shop/internal/totals", "example.com/shop/list"}, found())
}

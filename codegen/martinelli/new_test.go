package main

import (
	"bytes"
	"go/format"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/mod/modfile"
)

func TestTheTemplateIsSmall(t *testing.T) {
	t.Parallel()

	all, err := (&newCommand{module: "example.com/shop"}).files("shop")
	require.NoError(t, err)
	lines := 0
	for name, text := range all {
		if slices.Contains([]string{".go", ".ts", ".tsx"}, path.Ext(name)) && !strings.HasPrefix(path.Base(name), "grain_gen.") {
			lines += bytes.Count(text, []byte("\n"))
		}
	}

	t.Log(lines, "lines")
	require.LessOrEqual(t, lines, 500)
	require.NotEmpty(t, all["main.go"])
	require.LessOrEqual(t, bytes.Count(all["main.go"], []byte("\n")), 40)
}

func TestTheFilesBelongToTheNewModule(t *testing.T) {
	t.Parallel()
	for _, noWeb := range []bool{false, true} {
		all, err := (&newCommand{module: "example.com/shop", noWeb: noWeb}).files("shop")
		require.NoError(t, err)
		require.Subset(t, slices.Collect(maps.Keys(all)), strings.Fields(".gitignore .dockerignore Dockerfile README.md deploy/Caddyfile list/grain_gen.lock"))
		require.Contains(t, string(all["main.go"]), `"example.com/shop/list"`)
		require.Contains(t, string(all["deploy/shop.service"]), "ExecStart=/usr/local/bin/shop\n")
		require.Equal(t, noWeb, all["web/dist/.gitkeep"] == nil)
		require.Equal(t, noWeb, !bytes.Contains(all["Dockerfile"], []byte("node")))

		for name, text := range all {
			require.NotRegexp(t, "APP_NAME|martinelli/template|martinelli/service", string(text), name)
			require.False(t, noWeb && strings.HasPrefix(name, "web/"), name)
		}
	}
}

func TestGoModNamesTheOrigin(t *testing.T) {
	t.Parallel()

	parent := t.TempDir()
	dir := filepath.Join(parent, "shop")
	beside := filepath.Join(parent, "my clone")
	far := t.TempDir()
	require.NoError(t, os.Mkdir(beside, 0o700))

	for from, replacement := range map[origin]string{{version: "v0.3.0"}: "", {clone: beside}: "../my clone", {clone: far}: filepath.ToSlash(far)} {
		mod, err := modfile.Parse("go.mod", (&newCommand{module: "example.com/shop"}).goMod(from, dir), nil)
		require.NoError(t, err)
		if replacement == "" {
			require.Empty(t, mod.Replace)
			require.Equal(t, from.version, mod.Require[0].Mod.Version)
		} else {
			require.Equal(t, replacement, mod.Replace[0].New.Path)
		}
	}
}

func TestWhatIsRefusedChangesNothing(t *testing.T) {
	t.Parallel()

	parent := t.TempDir()
	before := files{"full/.keep": []byte("mine"), "file": []byte("mine")}
	require.NoError(t, before.write(parent))

	for line, why := range map[string]string{
		"new @full":                       "is not empty",
		"new @file":                       "Name a new directory",
		"new @Shop":                       "is not a valid application name",
		"new @my_shop":                    "is not a valid application name",
		"new @7up":                        "is not a valid application name",
		"new @shop-":                      "is not a valid application name",
		"new @" + strings.Repeat("a", 33): "is not a valid application name",
		"new @con":                        "Choose another name",
		"new @vendor":                     "is reserved",
		"new @shop --module a;b":          "set --module",
		"new @shop --module a.b/My_Shop":  `"My_Shop" is not a valid application name`,
		"new @shop other":                 `does not expect "other"`,
		"new":                             "name the directory",
		"build --target linux":            "like linux/arm64",
		"serve":                           `no command "serve"`,
	} {
		var said bytes.Buffer
		args := strings.Fields(line)
		for i, arg := range args {
			args[i] = strings.Replace(arg, "@", parent+string(filepath.Separator), 1)
		}

		require.NotZero(t, run(t.Context(), args, &said, &said), line)
		require.Contains(t, said.String(), why, line)
	}

	after, err := readFiles(os.DirFS(parent), ".")
	require.NoError(t, err)
	require.Equal(t, before, after)
}

func TestANewApplicationIsFormatted(t *testing.T) {
	t.Parallel()
	for _, module := range []string{"example.com/shop", "github.com/martinelli-go/martinelli-shop", "shop"} {
		for _, noWeb := range []bool{false, true} {
			all, err := (&newCommand{module: module, noWeb: noWeb}).files("shop")
			require.NoError(t, err)

			for name, text := range all {
				if path.Ext(name) == ".go" {
					formatted, err := format.Source(text)
					require.NoError(t, err)
					require.Equal(t, string(formatted), string(text), name)
				}
			}
		}
	}
}

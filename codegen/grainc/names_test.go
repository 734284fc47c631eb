package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each package declares the same names. PKG stands for its own.
const sameNames = `package PKG
import "context"
import "errors"
import "github.com/martinelli-go/martinelli/grains"
` + importVariable + `
type Item struct { Of_PKG string }
type User interface { grains.Keyed[string]; Get(ctx context.Context) (Item, error) }
var Items = variable.Set[Item]("PKG-items")
var ErrFull = errors.New("full")
`

// The packages are read in the order of their paths, so archive comes before shop.
func TestExportedNamesKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	declare := func(pkg string) { write(t, strings.ReplaceAll(sameNames, "PKG", pkg), dir, pkg, "x.go") }
	generate := func(flags ...string) {
		t.Helper()
		code, _, errs := command(t, dir, append(flags, "-strict", "-ts", "api.ts", "-openapi", "api.json", "./...")...)
		require.Zero(t, code, errs)
	}
	requireNames := func(pkg, prefix string) {
		t.Helper()
		ts := read(t, dir, "api.ts")
		for _, pattern := range []string{
			`export interface PREFIXItem \{\n  \w+_PKG:`, `export const PREFIXUser:.*"PKG.User"`,
			`export const PREFIXItems =.*"PKG-items", \$PREFIXItem\)`, `export const PREFIXErrFull =.*"PKG.ErrFull"`,
		} {
			require.Regexp(t, strings.NewReplacer("PREFIX", prefix, "PKG", pkg).Replace(pattern), ts)
		}
		var api struct {
			Paths      map[string]struct{ Post struct{ OperationID string } }
			Components struct{ Schemas map[string]json.RawMessage }
		}
		require.NoError(t, json.Unmarshal([]byte(read(t, dir, "api.json")), &api))
		require.Contains(t, string(api.Components.Schemas[prefix+"Item"]), "_"+pkg)
		require.Equal(t, strings.ToLower(prefix+"UserGet"), strings.ToLower(api.Paths["/grains/"+pkg+".User/{key}/Get"].Post.OperationID))
	}
	declare("shop")
	generate()
	requireNames("shop", "")

	// Earlier releases wrote no list of names.
	for name, list := range map[string]string{"api.ts": `(?s)\n// grainc reads.*`, "api.json": `(?s),\s*"x-go-names": \{.*?\}`} {
		require.Regexp(t, list, read(t, dir, name))
		write(t, regexp.MustCompile(list).ReplaceAllString(read(t, dir, name), ""), dir, name)
	}
	declare("archive")
	generate()
	requireNames("shop", "")
	requireNames("archive", "Archive")

	write(t, strings.ReplaceAll(read(t, dir, "api.ts"), "\n", "\r\n"), dir, "api.ts") // as Git may check it out
	declare("admin")
	generate()
	requireNames("shop", "")
	requireNames("archive", "Archive")
	requireNames("admin", "Admin")
	generate("-check")

	// No other package inherits the names of one that is removed.
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "shop")))
	generate()
	requireNames("archive", "Archive")
	requireNames("admin", "Admin")
	require.NotContains(t, read(t, dir, "api.ts"), "export const Items")
}

func TestStringConstantsBecomeAUnion(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, `package team
import "context"
import "github.com/martinelli-go/martinelli/grains"

// Role says what a member may do.
type Role string
type Name string
type Level string
const (
	Viewer Role = "a \"viewer\""
	Admin Role = "admin"
	Boss = Admin
	secret Role = "unexported"
	Untyped = "untyped"
	High Level = "high"
)
type Member struct { Name Name; Role Role; Earlier []Role; Next *Role; Counts map[Role]bool; Level Level }
type Team interface { grains.Keyed[string]; Add(ctx context.Context, m Member, as Role) error }
`, dir, "team", "x.go")

	write(t, "package zoo\n"+importVariable+"\nvar Level = variable.Set[string](\"level\")\n", dir, "zoo", "x.go")
	code, _, errs := command(t, dir, "-ts", "api.ts", "./...")
	require.Zero(t, code, errs)

	for _, want := range []string{
		"/** Role says what a member may do. */\n" + `export type Role = "a \"viewer\"" | "admin";`,
		"  name: string;\n  role: Role | string;\n  earlier: (Role | string)[];\n  next: Role | string | null;\n",
		"  counts: Record<string, boolean>;\n",
		"add(m: Member, as: Role | (string & {}))",
		"export const Level =", // the name that earlier releases gave it
		`export type TeamLevel = "high";`,
	} {
		require.Contains(t, read(t, dir, "api.ts"), want)
	}

	code, _, errs = command(t, dir, "-check", "-ts", "api.ts", "./...")
	require.Zero(t, code, errs)
}

package check

import (
	"go/ast"
	"go/token"
	"go/types"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles package-level file stores (files.Of, files.By) in all three passes. Such a store holds one file for each key.
// The checker reads the declaration, the lockFileUpdater records its key type in the lock file, and the schemaBuilder adds it to
// the schema table, which describes the package's data at run time.

const filesPath = load.Module + "/grains/files"

// FileStore is a package-level files.Store.
type FileStore struct {
	Name         string // of the Go variable
	DeclaredName string
	Pos          token.Pos
	Key          types.Type
}

// readFileStore reads files.Of("name", limits), or such a call wrapped in files.By[K]. It returns the declared name.
func (c *checker) readFileStore(v *types.Var, call *ast.CallExpr) string {
	key := types.Unalias(v.Type()).(*types.Named).TypeArgs().At(0)
	c.checkKeyType(v.Pos(), "the key of "+v.Name(), key)
	if len(call.Args) == 1 {
		inner, ok := ast.Unparen(call.Args[0]).(*ast.CallExpr)
		if !ok {
			c.report(call.Args[0].Pos(), "%s must be declared in one expression, files.By[K](files.Of(\"name\", limits)), so that its name can be read",
				v.Name())
			return ""
		}

		call = inner
	}

	name := c.declaredName(v, call)
	if name != "" && !isValidName(name) {
		c.report(call.Args[0].Pos(),
			"the name of %s is %q: the name of a store has up to 64 letters, digits, hyphens and underscores, as in \"photos\"", v.Name(), name)
	}

	c.m.FileStores = append(c.m.FileStores, &FileStore{Name: v.Name(), DeclaredName: name, Pos: v.Pos(), Key: key})
	return name
}

// lockFileStores records the key type of each store in the lock file, and rejects a change of it.
func (n *lockFileUpdater) lockFileStores() {
	for _, f := range n.m.FileStores {
		s := n.f.Section("files " + f.DeclaredName)
		n.lockKey(f.Pos, s, f.Key, "declare a store with another name")
		n.assignNumbers(s, "", []entrySpec{{pos: f.Pos, name: "file", shape: "bytes"}})
	}
}

// addFileStore adds a file store to the schema table, as a grain whose only state is the description of one file (Record in
// package grains/files/seam). The tools that inspect stored values can then show those descriptions.
func (d schemaBuilder) addFileStore(f *FileStore) {
	const record = "files.Record"
	d.table.Types[record] = wire.TypeSchema{Class: "struct", Fields: fieldsOf(
		"Name", "string", "Size", "uint64", "Sum", "string", "Type", "string", "Owner", "string", "Time", "time", "Counted", "bool")}
	d.addKind(seam.Prefix+f.DeclaredName, wire.IsGrain, f.Key, wire.PartSchema{Is: wire.IsTxnState, Number: seam.State, Name: "file", Types: []string{record}})
}

package client

import (
	"cmp"
	"go/ast"
	"go/token"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// docComments returns the doc comments of the module's types, variables, methods and fields, by the positions of their names.
func docComments(program *load.Program) map[token.Pos]string {
	docs := map[token.Pos]string{}
	record := func(names []*ast.Ident, groups ...*ast.CommentGroup) {
		for _, name := range names {
			for _, g := range groups {
				docs[name.Pos()] = cmp.Or(docs[name.Pos()], strings.TrimSpace(g.Text()))
			}
		}
	}

	var declDoc *ast.CommentGroup // the comment of the enclosing declaration, if that declares only one thing
	visit := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return false
		case *ast.GenDecl:
			declDoc = n.Doc
			if len(n.Specs) > 1 {
				declDoc = nil
			}
		case *ast.TypeSpec:
			record([]*ast.Ident{n.Name}, n.Doc, declDoc, n.Comment)
		case *ast.ValueSpec:
			record(n.Names, n.Doc, declDoc, n.Comment)
			return false
		case *ast.Field:
			record(n.Names, n.Doc, n.Comment)
		}

		return true
	}

	for _, p := range program.Source {
		for _, f := range p.Files {
			ast.Inspect(f, visit)
		}
	}

	return docs
}

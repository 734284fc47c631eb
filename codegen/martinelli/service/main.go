// Command APP_NAME is the server. README.md says how to run it.
package main

import (
	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"

	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
)

//go:generate go tool grainc -openapi openapi.json github.com/martinelli-go/martinelli/codegen/martinelli/template/...

func main() {
	app.Main(app.Config{
		Packages: []app.Package{{Grains: list.Grains(), Rules: list.Rules()}},
		// Deleting an account erases the user's part of these.
		Silo: silo.Config{Accounts: silo.Accounts{Kinds: []string{"names", "photos"}}},
	})
}

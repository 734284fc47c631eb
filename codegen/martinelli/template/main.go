// Command APP_NAME is the server, with the page in it. README.md says how to run it.
package main

import (
	"embed"
	"io/fs"

	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
)

//go:generate go tool grainc -ts web/grain_gen.ts ./...

//go:embed all:web/dist
var built embed.FS

func main() {
	page, _ := fs.Sub(built, "web/dist") // only a malformed path fails
	app.Main(app.Config{
		Packages: []app.Package{{Grains: list.Grains(), Rules: list.Rules()}},
		// Deleting an account erases the user's part of these.
		Silo: silo.Config{Accounts: silo.Accounts{Kinds: []string{"names", "photos"}}},
		Page: page,
	})
}

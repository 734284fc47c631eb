// Command rental is the server of an equipment rental for several organisations, with its web page embedded. See README.md.
package main

import (
	"embed"
	"io/fs"
	"log"
	"net/http"
	"os"

	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/rental/equipment"
	"github.com/martinelli-go/martinelli/samples/rental/org"
)

//go:generate go tool grainc -ts web/grain_gen.ts ./...

//go:embed all:web/dist
var built embed.FS

// accounts lists the kinds of data that deleting an account erases.
var accounts = silo.Accounts{Kinds: []string{"profiles", "memberships", "org.Account", "photos"}}

func main() {
	page, _ := fs.Sub(built, "web/dist") // only a malformed path fails
	p := provider{url: os.Getenv("PROVIDER_URL"), secret: os.Getenv("PROVIDER_SECRET")}
	if len(os.Args) == 1 && (p.url == "" || p.secret == "") {
		log.Fatal("Set PROVIDER_URL and PROVIDER_SECRET for payments and mail, or run make demo-rental.")
	}

	app.Main(app.Config{
		Packages: []app.Package{
			{Grains: org.Grains(p.Mail), Rules: org.Rules()},
			{Grains: equipment.Grains(p.Mail, p), Rules: equipment.Rules()},
		},
		Silo: silo.Config{Accounts: accounts},
		Page: page,
		Routes: func(s *silo.Silo, mux *http.ServeMux, _ func(*http.Request) (string, error)) {
			mux.Handle("POST /webhooks/payments", webhook(s, p.secret))
		},
	})
}

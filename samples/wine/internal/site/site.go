// Package site builds and serves the files of the wine shop's page: the HTML, style and scripts of the directory static, the
// programs cmd/page and cmd/codes, and the catalogue. It also has the page's login.
package site

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"

	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/samples/wine"
)

const (
	program = "github.com/martinelli-go/martinelli/samples/wine/cmd/page"
	codes   = "github.com/martinelli-go/martinelli/samples/wine/cmd/codes"
	worker  = "worker.js"
)

//go:embed static
var static embed.FS

// Wine is an entry of the page's catalogue.
type Wine struct {
	ID      wine.WineID `json:"id"`
	Name    string      `json:"name"`
	Winery  string      `json:"winery"`
	Type    string      `json:"type"`
	Country string      `json:"country"`
	Price   wine.Money  `json:"price"`
}

// Build compiles the page's programs into dir, and calls Write. It runs the go command, so the working directory must be within
// this module.
func Build(ctx context.Context, dir string, wines []Wine) error {
	if err := wasm.Build(ctx, codes, dir); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(dir, wasm.Program), filepath.Join(dir, "codes.wasm")); err != nil {
		return err
	}
	if err := wasm.Build(ctx, program, dir); err != nil {
		return err
	}

	return Write(dir, wines)
}

// Write writes all files but the programs into dir. The service worker gets the hash of all of them, so that browsers
// notice a new build.
func Write(dir string, wines []Wine) error {
	catalogue, err := json.Marshal(wines)
	if err != nil {
		return err
	}

	files := map[string][]byte{"catalogue.json": catalogue}
	embedded, _ := static.ReadDir("static") // reading embedded files cannot fail
	for _, f := range embedded {
		files[f.Name()], _ = static.ReadFile("static/" + f.Name())
	}

	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}

	build, err := buildManifest(os.DirFS(dir))
	if err != nil {
		return err
	}

	return os.WriteFile(filepath.Join(dir, worker), fmt.Appendf(nil, "const build = %s;\n\n%s", build, files[worker]), 0o644)
}

// buildManifest returns, as JSON, the names of the files that the service worker keeps, and their hash.
func buildManifest(dir fs.FS) ([]byte, error) {
	entries, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, err
	}

	hash := sha256.New()
	paths := []string{"/"}
	for _, e := range entries {
		content, err := fs.ReadFile(dir, e.Name())
		if err != nil {
			return nil, err
		}

		fmt.Fprintf(hash, "%s %d\n%s", e.Name(), len(content), content)
		if e.Name() != worker && e.Name() != "index.html" {
			paths = append(paths, "/"+e.Name())
		}
	}

	return json.Marshal(map[string]any{"hash": fmt.Sprintf("%x", hash.Sum(nil)[:8]), "paths": paths})
}

// Handler serves a directory that Build has written, and the handler of Silo.Edges at /edge.
func Handler(dir string, edges http.Handler) http.Handler {
	mux := http.NewServeMux()
	files := http.FileServer(http.Dir(dir))
	mux.Handle("/edge", edges)

	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store") // the service worker is the cache
		w.Header().Set("Content-Security-Policy",
			"default-src 'self'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self' blob:; img-src 'self' blob:; frame-ancestors 'none'")
		files.ServeHTTP(w, r)
	})

	return mux
}

// customerID matches valid customer ids. The login form uses the same pattern.
var customerID = regexp.MustCompile(`^[A-Za-z0-9]{1,32}$`)

// Who is a login for demonstrations only: it trusts the cookie that the page's form sets. A real shop checks a session here.
func Who(r *http.Request) (customer string, err error) {
	cookie, err := r.Cookie("wine-customer")
	if err != nil || !customerID.MatchString(cookie.Value) {
		return "", errors.New("nobody is signed in: sign in with up to 32 letters and digits")
	}
	return cookie.Value, nil
}

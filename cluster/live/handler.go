package live

import (
	"embed"
	"encoding/json"
	"net/http"
	"path"
)

//go:embed page
var page embed.FS

// contentSecurityPolicy keeps the dashboard from loading or sending anything elsewhere, and from running any script but its own.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data: blob:; base-uri 'none'; " +
	"form-action 'none'; frame-ancestors 'none'"

var contentTypes = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript"}

// Handler serves the dashboard at /live/, and the snapshots that getSnapshot returns at /live/state.json. The dashboard refers to
// its parts by relative addresses, so it also works behind http.StripPrefix.
func Handler(g Guard, getSnapshot func() *Snapshot) http.Handler {
	return HandlerWith(g, getSnapshot, nil)
}

// HandlerWith is like [Handler], and also serves stored values at /live/values.json, unless values is nil.
func HandlerWith(g Guard, getSnapshot func() *Snapshot, values Values) http.Handler {
	return Dashboard(g, getSnapshot, values, http.NotFoundHandler())
}

// Dashboard is like [HandlerWith], for the full dashboard. Its further screens get their data from api, which serves the paths
// below /live/api.
func Dashboard(g Guard, getSnapshot func() *Snapshot, values Values, api http.Handler) http.Handler {
	mux := http.NewServeMux()
	api = http.NewCrossOriginProtection().Handler(http.StripPrefix("/live/api", api))
	mux.Handle("GET /live/api/", api)
	mux.Handle("POST /live/api/", api)
	mux.HandleFunc("GET /live/values.html", func(w http.ResponseWriter, _ *http.Request) { // the address in earlier releases
		w.Header().Set("Location", "./#/data")
		w.WriteHeader(http.StatusFound)
	})

	mux.HandleFunc("GET /live/values.json", func(w http.ResponseWriter, r *http.Request) { serveValues(w, r, values) })
	mux.HandleFunc("GET /live", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "live/")
		w.WriteHeader(http.StatusFound)
	})

	mux.HandleFunc("GET /live/{$}", func(w http.ResponseWriter, r *http.Request) { serveFile(w, r, "index.html") })
	mux.HandleFunc("GET /live/{file}", func(w http.ResponseWriter, r *http.Request) { serveFile(w, r, r.PathValue("file")) })

	mux.HandleFunc("GET /live/state.json", func(w http.ResponseWriter, _ *http.Request) {
		b, err := json.Marshal(getSnapshot())
		if err != nil {
			http.Error(w, "the metrics of a silo are out of range: "+err.Error(), http.StatusInternalServerError)
			return
		}

		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(b) // it fails only if the browser has disconnected
	})

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setHeaders(w)
		if err := g.check(r); err != nil {
			http.Error(w, "refused: "+err.Error(), http.StatusForbidden)
			return
		}

		mux.ServeHTTP(w, r)
	})
}

func setHeaders(w http.ResponseWriter) {
	for name, value := range map[string]string{
		"Content-Security-Policy": contentSecurityPolicy, "X-Content-Type-Options": "nosniff", "Cache-Control": "no-store",
		"Cross-Origin-Resource-Policy": "same-origin", "Referrer-Policy": "no-referrer",
	} {
		w.Header().Set(name, value)
	}
}

func serveFile(w http.ResponseWriter, r *http.Request, name string) {
	b, err := page.ReadFile("page/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}

	w.Header().Set("Content-Type", contentTypes[path.Ext(name)]+"; charset=utf-8")
	_, _ = w.Write(b) // it fails only if the browser has disconnected
}

package live

import (
	"bytes"
	"net/http"
	"strings"
)

// staffMetaTag identifies the HTML page that is served to staff, who sign in with an identity provider. It makes the dashboard
// sign in before it requests any data. ui/staff.tsx looks for it.
const staffMetaTag = `<meta name="martinelli-staff" />`

// providerSources lets the dashboard reach the identity provider, whose endpoints may be on several hosts.
const providerSources = "https: http://localhost:* http://127.0.0.1:*"

// StaffFiles returns what a browser needs before it can sign in, by the patterns of an http.ServeMux. These files contain no data.
func StaffFiles() map[string]http.Handler {
	files := map[string]http.Handler{"/{$}": http.HandlerFunc(serveStaffIndex)}
	for _, name := range []string{"app.css", "app.js", "login.js"} {
		files["/"+name] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			setHeaders(w)
			serveFile(w, r, name)
		})
	}

	return files
}

func serveStaffIndex(w http.ResponseWriter, _ *http.Request) {
	setHeaders(w)
	w.Header().Set("Content-Security-Policy", strings.Replace(contentSecurityPolicy, "connect-src", "connect-src "+providerSources, 1))
	w.Header().Set("Cross-Origin-Opener-Policy", "same-origin")
	w.Header().Set("Content-Type", "text/html; charset=utf-8")

	index, _ := page.ReadFile("page/index.html") // It is embedded.
	index = bytes.Replace(index, []byte("</head>"), []byte(staffMetaTag+"</head>"), 1)
	_, _ = w.Write(index) // It fails only if the browser has disconnected.
}

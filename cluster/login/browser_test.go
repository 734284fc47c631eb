package login

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login/internal/desks"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// The steps are in cluster/web/test/login. They give their orders at /test/.
func TestSignInWithChromium(t *testing.T) {
	if os.Getenv("MARTINELLI_BROWSER") == "" {
		t.Skip("set MARTINELLI_BROWSER=1, after make web-tools")
	}
	c := graintest.Start(t, 1, slices.Concat(desks.Grains(), Grains()))
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	data := must(c.Operator().Data(t.Context()))

	var provider atomic.Pointer[logintest.Provider]
	var present atomic.Pointer[Login]
	var refuses atomic.Bool
	mux.HandleFunc("POST /test/login", func(_ http.ResponseWriter, r *http.Request) {
		config := Config{
			Issuer: r.FormValue("issuer"), Audience: r.FormValue("audience"), ClientSecret: r.FormValue("secret"),
			RolesClaim: r.FormValue("rolesClaim"), AuthParams: r.FormValue("authParams"),
		}
		isGoogle := r.FormValue("vendor") == string(logintest.Google)
		if isGoogle { // The imitation cannot have Google's issuer.
			config.AuthParams = googleParams
		}
		l := must(New(c.Silo(0), config))
		l.revokesAll = isGoogle
		present.Store(l)
		refuses.Store(false)
	})
	mux.HandleFunc("POST /test/provider", func(_ http.ResponseWriter, r *http.Request) {
		vendor := logintest.Vendor(r.FormValue("vendor"))
		provider.Store(must(logintest.New(logintest.Config{Issuer: server.URL + "/dev", Imitate: vendor, ClientSecret: r.FormValue("secret")})))
	})
	mux.HandleFunc("POST /test/require-sign-in", func(http.ResponseWriter, *http.Request) { provider.Load().RequireSignIn() })
	mux.HandleFunc("POST /test/erase", func(_ http.ResponseWriter, r *http.Request) {
		_, err := data.Erase(r.Context(), []cluster.EraseKey{{Kind: "login.User", Key: r.FormValue("principal")}}, cluster.EraseOptions{})
		assert.NoError(t, err)
	})
	mux.HandleFunc("POST /test/rotate", func(http.ResponseWriter, *http.Request) { provider.Load().Rotate() })
	mux.HandleFunc("POST /test/refuse", func(http.ResponseWriter, *http.Request) { refuses.Store(true) })

	mux.HandleFunc("/login/", func(w http.ResponseWriter, r *http.Request) {
		if refuses.Load() && r.URL.Path == "/login/user" {
			http.Error(w, "not you", http.StatusUnauthorized)
			return
		}
		present.Load().ServeHTTP(w, r)
	})
	authenticate := func(r *http.Request) (string, error) { return present.Load().Who(r) }
	mux.Handle("/api/", http.StripPrefix("/api", c.Silo(0).API(authenticate, silo.APIConfig{Serve: []string{"desks.Desk"}})))
	mux.HandleFunc("/dev/", func(w http.ResponseWriter, r *http.Request) { provider.Load().ServeHTTP(w, r) })
	mux.Handle("/page.js", http.FileServer(http.Dir("../web/build/login")))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<!doctype html><body><script type="module" src="/page.js"></script>`)
	})

	steps := exec.CommandContext(t.Context(), "npm", "run", "--silent", "test:login")
	steps.Dir, steps.Env, steps.Stdout, steps.Stderr = "../web", append(os.Environ(), "SITE="+server.URL), t.Output(), t.Output()
	require.NoError(t, steps.Run())
}

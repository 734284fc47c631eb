package dashboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// signsIn fills in the form of the provider.
func (t tab) signsIn(u logintest.User) {
	t.Helper()
	t.shows("This login is for development")

	for name, value := range map[string]string{"name": u.Name, "email": u.Email, "roles": strings.Join(u.Roles, ",")} {
		require.NoError(t, t.page.Type(t.ctx, "[name="+name+"]", value))
	}

	require.NoError(t, t.page.Click(t.ctx, "button"))
}

func (t tab) opens(view string, thenShows ...string) {
	t.Helper()
	t.waits(`location.hash = "` + view + `"`)
	t.shows(thenShows...)
}

// SCREENSHOTS=DIR keeps pictures of the page.
func TestStaffSignInWithChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), 3*time.Minute)
	defer cancel()

	provider := httptest.NewUnstartedServer(nil)
	defer provider.Close()
	issuer := "http://" + provider.Listener.Addr().String()
	keyFile := filepath.Join(t.TempDir(), "key")
	o := &office{provider: must(logintest.New(logintest.Config{Issuer: issuer, KeyFile: keyFile}))}
	o.start(t, 1, issuer, silo.Live{Staff: roster})
	o.fill()

	// The browser's tokens expire soon. The same key signs them.
	hasty := must(logintest.New(logintest.Config{Issuer: issuer, KeyFile: keyFile, TokenTime: 10 * time.Second}))
	var renewals atomic.Int64
	provider.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("grant_type") == "refresh_token" {
			renewals.Add(1)
		}
		hasty.ServeHTTP(w, r)
	})
	provider.Start()

	server := httptest.NewServer(o.handlers[0])
	defer server.Close()
	const names = "#/data/helpdesk.Customer?state=name"
	chromium := browser.New(t)
	downloads := t.TempDir()
	require.NoError(t, chromium.Call(ctx, "Browser.setDownloadBehavior", map[string]any{"behavior": "allow", "downloadPath": downloads}, nil))
	p := tab{t, ctx, must(chromium.Open(ctx, "about:blank"))}
	p.waits(`location.href = "` + server.URL + "/" + names + `"`)
	awaitDownload := func(name string) {
		t.Helper()
		require.Eventually(t, func() bool {
			contents, _ := os.ReadFile(filepath.Join(downloads, name))
			return strings.Contains(string(contents), secretName)
		}, time.Minute, 20*time.Millisecond)
	}

	t.Log("a reader returns to the view of the link, exports it, and has no buttons that change things")
	p.signsIn(reader)
	p.shows(secretName, "Read-only", reader.Email)
	p.waits(`![...document.querySelectorAll("button")].some(b => /Edit|Add|Remove/.test(b.textContent))`)
	p.shoots("staff-reader")
	p.presses("CSV of all rows")
	awaitDownload("helpdesk.Customer.csv")
	p.presses("Calls", "add you to the dashboard's editors")

	t.Log("the view outlasts its first token")
	require.Eventually(t, func() bool { return renewals.Load() >= 3 }, time.Minute, 20*time.Millisecond)
	p.opens(names, secretName)

	t.Log("Revoke ends the view, and a reload does not bring it back")
	require.NoError(t, o.Revoke(ctx, o.principalOf(o.provider.Token(staffClient, reader))))
	p.shows("You have no access", "has been revoked")
	p.waits(`!document.documentElement.innerHTML.includes("` + secretName + `")`)
	p.shoots("staff-revoked")
	require.NoError(t, p.page.Reload(ctx))
	p.shows("has been revoked")

	t.Log("a tenant's administrator is told what is missing")
	p.presses("Sign in again")
	p.signsIn(logintest.User{Name: "Tom", Email: "tom@tenant.example", Roles: editor.Roles})
	p.shows("may not use the dashboard", "tom@tenant.example")
	p.shoots("staff-refused")

	t.Log("an editor changes a row, and gets an uploaded page only as a download")
	p.presses("Sign in again")
	p.signsIn(editor)
	p.shows(editor.Email)
	p.opens(names, secretName)
	p.presses("Edit")
	require.NoError(t, p.page.Type(ctx, "dialog :is(input, textarea):not([readonly], [disabled])", "Hopper"))
	p.confirms("Hopper")
	require.Regexp(t, "action=put .*email=ed@shop.example.* outcome=done", o.logged())
	p.opens("#/data/files:attachments", "Contents")
	p.presses("Contents")
	awaitDownload("note.html")

	t.Log("the provider's demand for a new sign-in leaves the view, and so does signing out")
	hasty.RequireSignIn()
	p.signsIn(editor)
	p.shows("note.html")
	p.presses("Sign out", "This login is for development")
}

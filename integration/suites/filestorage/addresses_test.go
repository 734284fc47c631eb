package filestorage

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
)

const issuer = "https://login.example"

var (
	ada = logintest.User{Name: "Ada Lovelace", Email: "ada@example.com", Roles: []string{"member"}}
	bob = logintest.User{Name: "Bob", Roles: []string{"member"}}
)

// club is a site with logins. Members read all photos, and anybody those whose keys begin with "open". All else is allowed.
type club struct {
	*site
	bucket   *bucket
	provider *logintest.Provider
	config   silo.APIConfig
	handlers map[*silo.Silo]http.Handler
	closed   atomic.Bool
	asked    atomic.Pointer[rules.Request[string]] // the last question to the rule
}

func openClub(t *testing.T, silos int) *club {
	c := &club{bucket: newBucket(t), config: silo.APIConfig{Serve: []string{"*"}, Prefix: "user:"}, handlers: map[*silo.Silo]http.Handler{}}
	var err error
	c.provider, err = logintest.New(logintest.Config{Issuer: issuer})
	require.NoError(t, err)
	c.prepare(t, silos)
	require.NoError(t, c.start())

	put(t, c.silos[0], "a/b", "0123456789")
	return c
}

func (c *club) prepare(t *testing.T, silos int) {
	member := func(_ context.Context, r rules.Request[string]) (bool, error) {
		c.asked.Store(&r)
		return !c.closed.Load() && (slices.Contains(r.Claims().Roles, "member") || strings.HasPrefix(r.Key, "open")), nil
	}

	c.site = prepare(t, silos, silo.Config{Files: c.bucket, Rules: []rules.Rule{
		rules.Read(Photos, member), rules.Write(Photos, rules.Anybody), rules.Others(rules.Anybody),
	}})

	for i := range c.configs {
		c.configs[i].Grains = slices.Concat(Grains(), login.Grains())
	}
}

func (c *club) handler(at int) http.Handler {
	s := c.silos[at]
	if c.handlers[s] == nil {
		l, err := login.New(s, login.Config{Issuer: issuer, Audience: "club", Client: c.provider.Client()})
		require.NoError(c, err)
		c.handlers[s] = s.API(l.Who, c.config)
	}

	return c.handlers[s]
}

// want makes a request such as "GET /files/photos/k" at a silo, and returns the body. Headers are names, each followed by its value.
func (c *club) want(status, at int, line string, headers ...string) string {
	c.Helper()
	method, path, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, path, nil)
	w := httptest.NewRecorder()

	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}

	c.handler(at).ServeHTTP(w, r)
	require.Equal(c, status, w.Code, "%.60s at silo %d: %s", line, at, w.Body)
	return w.Body.String()
}

func (c *club) as(u logintest.User) []string {
	return []string{"Authorization", "Bearer " + c.provider.Token("club", u)}
}

// address returns the signed path of a file, and the principal who has asked for it.
func (c *club) address(u logintest.User, file string) (path, principal string) {
	c.Helper()
	var answer struct{ Path string }
	require.NoError(c, json.Unmarshal([]byte(c.want(200, 0, "GET /addresses/"+file, c.as(u)...)), &answer))
	return answer.Path, c.asked.Load().Principal
}

func TestAnAddressReadsOneFileAtEverySiloUntilItExpires(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 3)
		path, _ := c.address(ada, "photos/a/b")
		for at := range c.silos {
			require.Equal(t, "0123456789", c.want(200, at, "GET "+path))
			require.Equal(t, "234", c.want(206, at, "GET "+path, "Range", "bytes=2-4"))
			require.Empty(t, c.want(200, at, "HEAD "+path))
		}

		put(t, c.silos[0], "a/c", "another")
		put(t, c.silos[0], "album,1", "a photo")
		_, err := Scans.At(c.silos[0], Page{"album", 1}).Put(t.Context(), strings.NewReader("a scan"), files.Options{})
		require.NoError(t, err)
		_, query, _ := strings.Cut(path, "?")
		_, signature, _ := strings.Cut(query, "=")

		sameKey, _ := c.address(ada, "photos/album,1")
		for line, status := range map[string]int{
			"PUT " + path: 405, "DELETE " + path: 405, "POST " + path: 405,
			"GET /files/photos/a/c?" + query:                        403,
			"GET /files/photos/-?key=a/c&" + query:                  403,
			"GET " + strings.Replace(sameKey, "photos", "scans", 1): 403,
			"GET " + path[:len(path)-2]:                             403,
			"GET " + strings.Replace(path, "=", "=AAAA", 1):         403,
			"GET /files/photos/a/b?martinelli-signature=":           403,
			// It is no login.
			"GET /files/photos/a/b":                            401,
			"GET /addresses/photos/a/b?" + query:               401,
			"POST /grains/albums.Darkroom/a%2Fb/Copy?" + query: 401,
		} {
			c.want(status, 1, line)
		}

		c.want(401, 1, "GET /files/photos/a/b", "Authorization", "Bearer "+signature)
		requirePhoto(t, c.silos[0], "a/b", "0123456789")

		c.pass(9 * time.Minute)
		c.want(200, 2, "GET "+path)
		c.pass(time.Minute)
		require.Contains(t, c.want(403, 2, "GET "+path), "has expired")

		c.want(403, 0, "GET "+path, c.as(ada)...)
	})
}

func TestAddressesOfUnusualKeysAndLogins(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 1)
		c.config.AddressTime = time.Hour

		for key, escaped := range map[string]string{"..": "-?key=..", "-": "-", "ä ?#%+//": "%C3%A4%20%3F%23%25+%2F%2F"} {
			put(t, c.silos[0], key, key)
			path, _ := c.address(ada, "photos/"+escaped)
			require.NotContains(t, path, "/..")
			require.Equal(t, key, c.want(200, 0, "GET "+path))
		}

		require.Contains(t, c.want(200, 0, "GET /addresses/photos/a/b", c.as(ada)...), `"expiresIn":3600`)
		require.Contains(t, c.want(404, 0, "GET /addresses/photos/none", c.as(ada)...), "NoFile")
		c.want(405, 0, "PUT /addresses/photos/a/b", c.as(ada)...)

		busy := logintest.User{Name: "Cy", Roles: []string{"member"}}
		for i := range 200 {
			busy.Roles = append(busy.Roles, fmt.Sprintf("a role with the number %d", i))
		}

		require.Contains(t, c.want(413, 0, "GET /addresses/photos/a/b", c.as(busy)...), "fewer roles")
	})
}

func TestAnAddressNamesItsDownload(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 2)
		named := func(escaped string) []string { return append(c.as(ada), "Martinelli-File-Name", escaped) }
		for name, want := range map[string]string{
			"":                            "b",
			"Tax return 100%+.pdf":        "Tax return 100%+.pdf",
			"Gärten 🍷.png":                "Gärten 🍷.png",
			`a"; filename="b.exe`:         `a"; filename="b.exe`,
			"a\r\nSet-Cookie: b":          "a__Set-Cookie: b",
			`../..\a`:                     ".._.._a",
			"a\u202egnp.exe":              "a_gnp.exe",
			strings.Repeat("\u8a9e", 255): strings.Repeat("\u8a9e", 255),
		} {
			var answer struct{ Path string }
			require.NoError(t, json.Unmarshal([]byte(c.want(200, 0, "GET /addresses/photos/a/b", named(url.PathEscape(name))...)), &answer))

			w := httptest.NewRecorder()
			c.handler(1).ServeHTTP(w, httptest.NewRequest("GET", answer.Path, nil))
			header := w.Header().Get("Content-Disposition")
			require.Regexp(t, `^[ -~]+$`, header)
			_, parameters, err := mime.ParseMediaType(header)
			require.NoError(t, err)
			require.Equal(t, map[string]string{"filename": want}, parameters)
		}

		for _, escaped := range []string{"100%", strings.Repeat("a", 256)} {
			require.Contains(t, c.want(400, 0, "GET /addresses/photos/a/b", named(escaped)...), "at most 255 characters")
		}
	})
}

func TestRulesSeeTheLoginOfAnAddressAtEachRequest(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 3)
		c.want(403, 0, "GET /addresses/photos/a/b", c.as(logintest.User{Name: "Stranger"})...)
		path, principal := c.address(ada, "photos/a/b")
		c.asked.Store(nil)
		c.want(200, 1, "GET "+path, c.as(bob)...)
		require.Equal(t, principal, c.asked.Load().Principal)
		require.Equal(t, grains.Claims{Name: ada.Name, Email: ada.Email, Roles: ada.Roles}, c.asked.Load().Claims())

		c.closed.Store(true)
		require.Contains(t, c.want(403, 1, "GET "+path), "Denied")
		c.closed.Store(false)
		c.want(200, 1, "GET "+path)

		_, signature, _ := strings.Cut(path, "=")
		decoded, err := base64.RawURLEncoding.DecodeString(signature)
		require.NoError(t, err)

		for _, personal := range []string{principal, ada.Name, ada.Email} {
			require.NotContains(t, path+string(decoded), personal)
			require.NotContains(t, string(decoded), base64.StdEncoding.EncodeToString([]byte(personal)))
		}
	})
}

func TestRevokeAndErasureEndAddresses(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 3)
		old, principal := c.address(ada, "photos/a/b")
		others, _ := c.address(bob, "photos/a/b")
		require.NoError(t, c.silos[1].Revoke(t.Context(), principal))

		renewed, _ := c.address(ada, "photos/a/b")
		check := func() {
			for at := range c.silos {
				require.Contains(t, c.want(403, at, "GET "+old), "was revoked")
				c.want(200, at, "GET "+others)
				c.want(200, at, "GET "+renewed)
			}
		}

		check()
		for at := range c.silos {
			c.kill(at)
		}

		require.NoError(t, c.start())
		check()

		_, err := c.data().Erase(t.Context(), []cluster.EraseKey{{Kind: "login.User", Key: principal}}, cluster.EraseOptions{})
		require.NoError(t, err)
		require.Contains(t, c.want(403, 2, "GET "+renewed), "was revoked")

		c.want(200, 2, "GET "+others)
	})
}

func TestRevokeEndsADownloadThatBeginsWhileItRuns(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 3)
		large := put(t, c.silos[0], "large", string(noise(1<<20)))
		path, principal := c.address(ada, "photos/large")
		handler := c.handler(0)
		w := httptest.NewRecorder()
		begun, revoked := make(chan bool), make(chan bool)
		wait := func(string) {
			close(begun)
			<-revoked
		}

		c.bucket.getting.Store(&wait)
		c.kill(2) // Revoke waits for this silo, after it has ended the sessions of the others.
		go func() {
			assert.NoError(t, c.silos[1].Revoke(t.Context(), principal))
			close(revoked)
		}()

		synctest.Wait()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		<-begun
		<-revoked
		require.Less(t, int64(w.Body.Len()), large.Size) // The read that was under way may finish.
	})
}

func TestARestoredClusterRefusesAddressesThatWereRevokedAfterItsBackup(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 1)
		dir := t.TempDir()
		path, principal := c.address(ada, "photos/a/b")
		c.backUp(dir, cluster.BackupOptions{})
		require.NoError(t, c.silos[0].Revoke(t.Context(), principal))

		c.prepare(t, 1)
		_, err := cluster.RestoreBackup(dir, c.configs[0].DataDir)
		require.NoError(t, err)
		require.NoError(t, c.start())
		require.Contains(t, c.want(403, 0, "GET "+path), "AddressEnded")
		path, _ = c.address(ada, "photos/a/b")
		c.want(200, 0, "GET "+path)
	})
}

func TestOnlyAPublicStoreIsReadWithoutALogin(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 1)
		put(t, c.silos[0], "open day", "a poster")
		const poster = "/files/photos/open%20day"
		c.want(401, 0, "GET "+poster)

		clear(c.handlers)
		c.config.Public = []string{"photos"}
		require.Equal(t, "a poster", c.want(200, 0, "GET "+poster))
		require.Empty(t, c.asked.Load().Principal)
		c.want(200, 0, "GET /addresses/photos/open%20day")
		c.want(403, 0, "GET /files/photos/a/b")
		c.want(200, 0, "GET /files/photos/a/b", c.as(ada)...)
		c.want(401, 0, "GET "+poster, "Authorization", "Bearer expired")
		for _, line := range []string{"PUT " + poster, "DELETE " + poster, "GET /files/scans/album,1", "POST /grains/albums.Darkroom/k/Copy"} {
			c.want(401, 0, line)
		}

		clear(c.handlers)
		c.config.Public = []string{"*"}
		require.Contains(t, c.want(500, 0, "GET "+poster), "APIConfig.Public")
	})
}

func TestARequestThatNamesItsPrincipalIsRefusedToAnother(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := openClub(t, 1)
		_, principal := c.address(ada, "photos/a/b")
		meant := []string{"Martinelli-Principal", strings.ReplaceAll(principal, ":", "%3A")}
		c.want(401, 0, "PUT /files/photos/new", append(c.as(bob), meant...)...)
		c.want(201, 0, "PUT /files/photos/new", append(c.as(ada), meant...)...)
	})
}

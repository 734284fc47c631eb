package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/chat"
)

// The tests run this program again, as the command.
func TestMain(m *testing.M) {
	if os.Getenv("CHAT_COMMAND") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// user is somebody with a page.
type user struct {
	site string // the address of the page
	id   string // of the last message that the page has
}

type line struct{ Who, Text string }

func (u *user) says(t *testing.T, room, who, text string) (status int, answer string) {
	t.Helper()

	r, err := http.PostForm(u.site+"/rooms/"+url.PathEscape(room)+"/messages", url.Values{"who": {who}, "text": {text}})
	require.NoError(t, err)
	defer r.Body.Close()

	b, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	return r.StatusCode, string(b)
}

// opens returns the messages that the page gets, until the test ends or leave is called.
func (u *user) opens(t *testing.T, room string) (messages <-chan line, leave func()) {
	t.Helper()

	ctx, leave := context.WithCancel(t.Context())
	t.Cleanup(leave)
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, u.site+"/rooms/"+room+"/messages", nil)
	require.NoError(t, err)
	q.Header.Set("Last-Event-ID", u.id)
	r, err := http.DefaultClient.Do(q)
	require.NoError(t, err)
	require.Equal(t, "text/event-stream", r.Header.Get("Content-Type"))

	all := make(chan line, 1000) // more than any test sends
	go func() {
		defer close(all)
		defer r.Body.Close()

		for text := bufio.NewScanner(r.Body); text.Scan(); {
			if id, ok := strings.CutPrefix(text.Text(), "id: "); ok {
				u.id = id
			}

			if data, ok := strings.CutPrefix(text.Text(), "data: "); ok {
				var l line
				if json.Unmarshal([]byte(data), &l) == nil {
					all <- l
				}
			}
		}
	}()

	return all, leave
}

func gets(t *testing.T, messages <-chan line, want ...line) {
	t.Helper()
	for _, w := range want {
		select {
		case got := <-messages:
			require.Equal(t, w, got)
		case <-time.After(30 * time.Second):
			require.Fail(t, "no message", "%v is missing", w)
		}
	}
}

// Two people talk over two web processes. Whoever was away gets what was said meanwhile, and once.
func TestTwoPeopleTalk(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, chat.Grains())
	var people [2]user
	for i := range people {
		s := httptest.NewServer(newSite(c.Silo(i)))
		t.Cleanup(s.Close)
		people[i].site = s.URL
	}

	ada, bob := &people[0], &people[1]
	says := func(u *user, who, text string) line {
		status, answer := u.says(t, "lobby", who, text)
		require.Equal(t, http.StatusNoContent, status, answer)
		return line{who, text}
	}

	first := says(ada, "Ada", "Is anybody here?")
	toAda, _ := ada.opens(t, "lobby")
	toBob, leave := bob.opens(t, "lobby")
	gets(t, toAda, first)
	gets(t, toBob, first)
	second := says(bob, `Bob "the <b>builder</b>"`, "<script>alert('hello')</script>\nid: 7\n\n&amp; \"quotes\"")
	gets(t, toAda, second)
	gets(t, toBob, second)

	leave()
	for range toBob { // until the page is closed
	}

	third := says(ada, "Ada", "Bob?")
	gets(t, toAda, third)
	c.Kill(2)
	toBob, _ = bob.opens(t, "lobby")
	gets(t, toBob, third, says(bob, "Bob", "Here I am."))
	gets(t, toAda, line{"Bob", "Here I am."})
	other, _ := ada.opens(t, "cellar")
	status, answer := bob.says(t, "cellar", "Bob", "Only here.")
	require.Equal(t, http.StatusNoContent, status, answer)

	gets(t, other, line{"Bob", "Only here."})
}

// Somebody who comes late sees the last messages, and not thousands.
func TestHistoryHasAnEnd(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 1, chat.Grains())
	s := httptest.NewServer(newSite(c))
	t.Cleanup(s.Close)
	u := &user{site: s.URL}
	here, _ := u.opens(t, "lobby")
	for i := range 70 {
		require.NoError(t, chat.GetRoom(c, "lobby").Say(t.Context(), chat.Message{Who: "Ada", Text: fmt.Sprint(i)}))
		gets(t, here, line{"Ada", fmt.Sprint(i)})
	}

	late, _ := (&user{site: s.URL}).opens(t, "lobby")
	for i := 20; i < 70; i++ {
		gets(t, late, line{"Ada", fmt.Sprint(i)})
	}
}

func TestWhatIsRefused(t *testing.T) {
	t.Parallel()

	s := httptest.NewServer(newSite(graintest.Start(t, 1, chat.Grains())))
	t.Cleanup(s.Close)
	u := &user{site: s.URL}
	for _, c := range []struct {
		room, who, text string
		err             error
	}{
		{"a b", "Ada", "x", chat.ErrRoom}, {"../x", "Ada", "x", chat.ErrRoom}, {strings.Repeat("é", 41), "Ada", "x", chat.ErrRoom},
		{"lobby", "", "x", chat.ErrName}, {"lobby", "A\nB", "x", chat.ErrName}, {"lobby", strings.Repeat("é", 41), "x", chat.ErrName},
		{"lobby", "Ada", " ", chat.ErrText}, {"lobby", "Ada", "\xff", chat.ErrText}, {"lobby", "Ada", strings.Repeat("é", 2001), chat.ErrText},
	} {
		status, answer := u.says(t, c.room, c.who, c.text)
		require.Equal(t, http.StatusBadRequest, status, "%+v", c)
		require.Equal(t, c.err.Error()+"\n", answer)
	}

	status, _ := u.says(t, strings.Repeat("é", 40), strings.Repeat("é", 40), strings.Repeat("é", 2000))
	require.Equal(t, http.StatusNoContent, status)
	status, _ = u.says(t, "lobby", "Ada", strings.Repeat("x", 100_000))
	require.Equal(t, http.StatusBadRequest, status)

	for _, header := range [][2]string{{"Last-Event-ID", "x"}, {"Sec-Fetch-Site", "cross-site"}} {
		method := map[string]string{"Last-Event-ID": http.MethodGet, "Sec-Fetch-Site": http.MethodPost}[header[0]]
		q, err := http.NewRequestWithContext(t.Context(), method, s.URL+"/rooms/lobby/messages", nil)
		require.NoError(t, err)
		q.Header.Set(header[0], header[1])
		r, err := http.DefaultClient.Do(q)
		require.NoError(t, err)
		require.NoError(t, r.Body.Close())
		require.GreaterOrEqual(t, r.StatusCode, 400, header)
	}
}

// The page writes what people say as text.
func TestThePage(t *testing.T) {
	t.Parallel()

	s := httptest.NewServer(newSite(nil))
	t.Cleanup(s.Close)

	for path, has := range map[string]string{"/": `<script src="chat.js" defer>`, "/chat.js": "textContent: text", "/chat.css": "body {"} {
		r, err := http.Get(s.URL + path)
		require.NoError(t, err)
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.NoError(t, r.Body.Close())
		require.Contains(t, string(b), has)
		require.NotContains(t, string(b), "innerHTML")
		require.Equal(t, "default-src 'self'", r.Header.Get("Content-Security-Policy"))
	}
}

// The commands of the README do what it says.
func TestTheReadme(t *testing.T) {
	t.Setenv("CHAT_SECRET", "for the rules")
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("there is no curl")
	}

	b, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	exe, err := os.Executable()
	require.NoError(t, err)
	text := strings.ReplaceAll(string(b), "go run ./samples/chat/cmd/chat", exe)
	text = strings.ReplaceAll(text, "serve --data", "serve --silo 127.0.0.1:7420 --data")
	ports := map[string]string{}
	text = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(text, func(addr string) string {
		if ports[addr] == "" {
			port, release, err := porttest.Reserve(3)
			require.NoError(t, err)
			t.Cleanup(release)
			ports[addr] = fmt.Sprintf("127.0.0.1:%d", port)
		}

		return ports[addr]
	})

	// The page of the first command is at the default address.
	text = strings.Replace(text, "serve --silo", "serve --http "+ports["127.0.0.1:8080"]+" --silo", 1)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(text, -1)
	require.Len(t, blocks, 3)

	shell(t, blocks[0][1])
	answers(t, "http://"+ports["127.0.0.1:8080"])
	out := shell(t, blocks[1][1])
	require.Eventually(t, func() bool { return strings.Contains(out.String(), `"text":"Hello, room!"`) }, 30*time.Second, 10*time.Millisecond)

	shell(t, blocks[2][1])
	ada := &user{site: "http://" + ports["127.0.0.1:8081"]}
	bob := &user{site: "http://" + ports["127.0.0.1:8082"]}
	answers(t, ada.site)
	answers(t, bob.site)
	require.Eventually(t, func() bool {
		status, _ := ada.says(t, "lobby", "Ada", "Hello, Bob!")
		return status == http.StatusNoContent
	}, time.Minute, 100*time.Millisecond)

	toBob, _ := bob.opens(t, "lobby")
	gets(t, toBob, line{"Ada", "Hello, Bob!"})
}

func answers(t *testing.T, site string) {
	t.Helper()
	require.Eventually(t, func() bool {
		r, err := http.Get(site)
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	}, time.Minute, 50*time.Millisecond, "%s does not answer", site)
}

// shell runs commands until the test ends.
func shell(t *testing.T, commands string) *output {
	t.Helper()

	c := exec.Command("sh", "-c", commands+"\nwait")
	c.Env = append(os.Environ(), "CHAT_COMMAND=1", "TMPDIR="+t.TempDir())
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out := &output{}
	c.Stdout = out
	c.Stderr = out
	require.NoError(t, c.Start())

	t.Cleanup(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGTERM) // the shell and all that it has started
		_ = c.Wait()
		if t.Failed() {
			t.Log(out.String())
		}
	})

	return out
}

// output may be read while it is written.
type output struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.all.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.all.String()
}

package browser

import (
	"context"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"time"
)

// TestVariable is the environment variable that must be 1 for tests that need Chromium to run.
const TestVariable = "MARTINELLI_BROWSER"

// T is the part of testing.TB that this package needs. It keeps package testing out of programs that import this package.
type T interface {
	Helper()
	Context() context.Context
	Cleanup(func())
	TempDir() string
	Log(...any)
	Skip(...any)
	Fatal(...any)
}

// Need skips the test unless [TestVariable] is 1. It returns a context that ends with the test, or after five minutes.
func Need(t T) context.Context {
	t.Helper()

	if os.Getenv(TestVariable) != "1" {
		t.Skip("this test needs Chromium: set " + TestVariable + "=1")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// New starts a browser on a new profile, and closes it when the test ends. It calls [Need].
func New(t T, flags ...string) *Browser {
	t.Helper()

	b, err := Start(Need(t), Config{Profile: t.TempDir(), Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)

	return b
}

// ServeTests compiles the tests of a package for browsers, and serves them on the loopback interface until the test
// ends. It returns the address of the page that runs them. It calls [Need].
func ServeTests(t T, pkg string) string {
	t.Helper()

	dir := t.TempDir()
	if err := BuildTests(Need(t), pkg, dir); err != nil {
		t.Fatal(err)
	}

	server := httptest.NewServer(Handler(dir))
	t.Cleanup(server.Close)
	return server.URL + "/"
}

// WithArgs returns the URL at which the page of [Handler] passes these arguments to its program.
func WithArgs(page string, args ...string) string {
	return page + "?" + url.Values{"arg": args}.Encode()
}

// Run runs the program of a page of [Handler] in a new tab, and logs what it prints. The test fails unless it exits
// with 0.
func (b *Browser) Run(t T, page string, args ...string) {
	t.Helper()

	ctx := Need(t)
	p, err := b.Open(ctx, WithArgs(page, args...))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close(ctx)

	code := -1
	err = p.Eval(ctx, "exited", &code)
	t.Log("in the browser:\n" + strings.Join(p.Console(), "\n"))

	if err != nil {
		t.Fatal(err)
	}
	if code != 0 {
		t.Fatal("the program in the browser has exited with", code)
	}
}

// RunTests runs the tests of a package in a new browser, with arguments such as "-test.run=Store". A native test of
// the same package calls it with ".", from a file with the constraint !js. It calls [Need].
func RunTests(t T, pkg string, args ...string) {
	t.Helper()
	New(t).Run(t, ServeTests(t, pkg), append([]string{"-test.v"}, args...)...)
}

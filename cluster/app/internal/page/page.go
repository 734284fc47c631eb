// Package page serves an application's web front end: the static files that vite build has written.
package page

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	index = "index.html"
	// assets is the folder of the files whose names change with their contents.
	assets = "assets/"
)

type handler struct {
	files fs.FS
	etags map[string]string // of each file that is served, by its name
}

// New returns a handler for files that do not change. It hashes each file once for its ETag, because embedded files have no
// modification time by which browsers could tell versions apart.
func New(files fs.FS) (http.Handler, error) {
	h := &handler{files, map[string]string{}}
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !hidden(name) {
			h.etags[name], err = h.hash(name)
		}
		return err
	})
	if err == nil && h.etags[index] == "" {
		err = errors.New("it has no " + index + " at its root. Build the page, and select its folder with fs.Sub")
	}

	return h, err
}

// hidden reports whether a file or one of its folders begins with a dot, as .env does.
func hidden(name string) bool {
	return strings.Contains("/"+strings.TrimPrefix(name, ".well-known/"), "/.")
}

func (h *handler) open(name string) (io.ReadSeekCloser, error) {
	f, err := h.files.Open(name)
	if err != nil {
		return nil, err
	}
	if seeker, ok := f.(io.ReadSeekCloser); ok {
		return seeker, nil
	}

	return nil, errors.Join(fmt.Errorf("%s cannot seek. Use an embed.FS or os.DirFS", name), f.Close())
}

func (h *handler) hash(name string) (etag string, err error) {
	f, err := h.open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()

	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return fmt.Sprintf(`"%.16x"`, sum.Sum(nil)), err
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-cache")
	name, found := h.find(r)
	if !found {
		http.NotFound(w, r)
		return
	}

	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "the page only answers GET and HEAD", http.StatusMethodNotAllowed)
		return
	}

	sent := name
	if h.etags[name+".br"] != "" {
		header.Set("Vary", "Accept-Encoding")
		if acceptsBrotli(r) {
			sent += ".br"
		}
	}

	f, err := h.open(sent)
	if err != nil {
		http.Error(w, "a file of the page cannot be read", http.StatusInternalServerError)
		return
	}
	defer f.Close()

	if sent != name {
		header.Set("Content-Encoding", "br")
	}
	if strings.HasPrefix(name, assets) {
		header.Set("Cache-Control", "public, max-age=31536000, immutable")
	}

	header.Set("Content-Type", cmp.Or(mime.TypeByExtension(path.Ext(name)), "application/octet-stream"))
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "frame-ancestors 'self'")
	header.Set("ETag", h.etags[sent])
	content := &watchedFile{ReadSeeker: f}
	http.ServeContent(w, r, name, time.Time{}, content)

	if content.failed.Load() { // Over HTTP/2, a browser would mistake the truncated body for the whole file, and cache it.
		panic(http.ErrAbortHandler)
	}
}

// watchedFile remembers that a read has failed, which http.ServeContent does not report.
type watchedFile struct {
	io.ReadSeeker
	failed atomic.Bool // several ranges are read on another goroutine
}

func (f *watchedFile) Read(p []byte) (int, error) {
	n, err := f.ReadSeeker.Read(p)
	if err != nil && err != io.EOF {
		f.failed.Store(true)
	}
	return n, err
}

// find returns the file that answers a request. A path that is not a file is treated as a client-side route, and gets index.html.
// A missing script or picture does not, because the service worker and other caches would keep that answer.
func (h *handler) find(r *http.Request) (name string, found bool) {
	name = strings.TrimPrefix(r.URL.Path, "/")
	for _, file := range []string{name, path.Join(name, index)} {
		if h.etags[file] != "" {
			return file, true
		}
	}

	isRoute := path.Ext(name) == "" || strings.Contains(r.Header.Get("Accept"), "text/html")
	return index, isRoute && !strings.HasPrefix(name, assets)
}

func acceptsBrotli(r *http.Request) bool {
	for coding := range strings.SplitSeq(strings.Join(r.Header.Values("Accept-Encoding"), ","), ",") {
		if name, options, err := mime.ParseMediaType(coding); err == nil && name == "br" {
			quality, _ := strconv.ParseFloat(cmp.Or(options["q"], "1"), 64)
			return quality > 0
		}
	}

	return false
}

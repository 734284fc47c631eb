package host

import (
	"cmp"
	"io"
	"maps"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// This file serves GET and HEAD of a file, for ServeFile. http.ServeContent handles ranges and conditions. The uploader has
// chosen the bytes and their media type, so headerOf makes sure that a browser does not run them.

// dispositions has the media types that no browser runs as a page, a script or a style. All others are sent as plain bytes. A
// header would not be enough: a page can make a blob: address of a download, which has its type and the page's origin.
var dispositions = map[string]string{
	"image/png": "inline", "image/jpeg": "inline", "image/gif": "inline", "image/webp": "inline", "image/avif": "inline",

	"audio/mpeg": "attachment", "audio/mp4": "attachment", "audio/ogg": "attachment", "audio/wav": "attachment", "audio/webm": "attachment",
	"video/mp4": "attachment", "video/ogg": "attachment", "video/webm": "attachment", "video/quicktime": "attachment",
	"application/pdf": "attachment", "application/json": "attachment", "application/zip": "attachment",
	"text/plain": "attachment", "text/csv": "attachment", "image/heic": "attachment",
}

// sentAtOnce is the most bytes of one write.
const sentAtOnce = 256 << 10

func (h *Host) serveGet(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	content, info, err := h.open(r.Context(), q.ID)
	if err != nil {
		return err
	}
	defer content.Close()

	if r.Method == http.MethodGet {
		if err := content.recheck(q.Pace); err != nil {
			return err
		}
	}

	if strings.Contains(r.Header.Get("Range"), ",") { // Each range would cost a request to the provider.
		r = r.Clone(r.Context())
		r.Header.Del("Range")
	}

	// The buffer has one byte more than a small file, because io.CopyBuffer refuses an empty one.
	to := &response{Request: q, to: w, header: headerOf(filenameOf(r, q.ID.Key()), info), buffer: make([]byte, min(info.Size+1, sentAtOnce))}
	http.ServeContent(to, r, "", info.Time, content)
	if to.failure != nil && !to.begun {
		return to.failure
	}

	to.begin()
	if to.failure != nil {
		abort(w, r)
	}

	return nil
}

// abort ends a response that has begun, so that the client sees an error. Returning from the handler would not do: browsers
// accept a short body over HTTP/2, and middleware that compresses removes the Content-Length.
func abort(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.Flush() // Without the status, a proxy would repeat the request.

	// A deadline in the past resets the stream, or breaks the connection. It is preferred because middleware may recover a panic.
	if control.SetWriteDeadline(time.Unix(1, 0)) != nil && r.Context().Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
}

func headerOf(name string, info seam.Info) http.Header {
	base, parameters, _ := mime.ParseMediaType(info.Type) // An unreadable type is an unknown one.
	sent := plainBytes
	if dispositions[base] != "" {
		// A browser splits the header at a comma, and takes the last type.
		maps.DeleteFunc(parameters, func(_, value string) bool { return strings.Contains(value, ",") })
		sent = mime.FormatMediaType(base, parameters)
	}

	filename := map[string]string{"filename": name}
	return http.Header{
		"Content-Type":            {sent},
		"Content-Disposition":     {mime.FormatMediaType(cmp.Or(dispositions[base], "attachment"), filename)},
		"Content-Security-Policy": {"default-src 'none'; sandbox"},
		"X-Content-Type-Options":  {"nosniff"},
		"Cache-Control":           {"private, no-cache"}, // The rules are asked before each use of a copy.
		"Etag":                    {etagOf(info.Tag)},
		// Some proxies hide an aborted response, and those that compress drop the Content-Length. So clients check this size.
		"Martinelli-File-Size": {strconv.FormatInt(info.Size, 10)},
	}
}

// response holds back status and header until the first bytes were read. So a failure of the provider has its own status.
type response struct {
	seam.Request
	to     http.ResponseWriter
	header http.Header
	buffer []byte

	status  int
	begun   bool
	failure error
}

func (r *response) Header() http.Header { return r.header }

func (r *response) WriteHeader(status int) { r.status = status }

func (r *response) begin() {
	if !r.begun {
		r.begun = true
		maps.Copy(r.to.Header(), r.header)
		r.to.WriteHeader(r.status)
	}
}

func (r *response) Write(p []byte) (int, error) {
	r.begin()
	r.Pace(len(p))
	_ = http.NewResponseController(r.to).SetWriteDeadline(time.Now().Add(stallTime)) // A server without deadlines has its own limits.
	return r.to.Write(p)
}

// ReadFrom is how http.ServeContent sends the content. ServeContent drops the error, so ReadFrom keeps it in r.failure.
func (r *response) ReadFrom(content io.Reader) (n int64, _ error) {
	// The struct hides this method, which CopyBuffer would call again.
	n, r.failure = io.CopyBuffer(struct{ io.Writer }{r}, content, r.buffer)
	return n, r.failure
}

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
// chosen the bytes and their media type, so headerOf makes sure that a browser does not execute them.

// dispositions lists the media types that no browser executes as a page, a script or a style sheet, each with its
// Content-Disposition. All other types are sent as application/octet-stream. A security header would not be enough, because a
// page can create a blob: URL from a download, which has the download's type and the page's origin.
var dispositions = map[string]string{
	"image/png": "inline", "image/jpeg": "inline", "image/gif": "inline", "image/webp": "inline", "image/avif": "inline",

	"audio/mpeg": "attachment", "audio/mp4": "attachment", "audio/ogg": "attachment", "audio/wav": "attachment", "audio/webm": "attachment",
	"video/mp4": "attachment", "video/ogg": "attachment", "video/webm": "attachment", "video/quicktime": "attachment",
	"application/pdf": "attachment", "application/json": "attachment", "application/zip": "attachment",
	"text/plain": "attachment", "text/csv": "attachment", "image/heic": "attachment",
}

// maxWriteBytes is the maximum size of one write to the response.
const maxWriteBytes = 256 << 10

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
	out := &response{Request: q, writer: w, header: headerOf(filenameOf(r, q.ID.Key()), info), buffer: make([]byte, min(info.Size+1, maxWriteBytes))}
	http.ServeContent(out, r, "", info.Time, content)
	if out.failure != nil && !out.headerSent {
		return out.failure
	}

	out.sendHeader()
	if out.failure != nil {
		abort(w, r)
	}

	return nil
}

// abort ends a response that has begun, so that the client sees an error. Returning from the handler would not be enough:
// browsers accept a short body over HTTP/2, and middleware that compresses removes the Content-Length.
func abort(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.Flush() // Without the status, a proxy would repeat the request.

	// A deadline in the past resets the stream, or breaks the connection. It is preferred because middleware may recover a panic.
	if control.SetWriteDeadline(time.Unix(1, 0)) != nil && r.Context().Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
}

func headerOf(name string, info seam.Info) http.Header {
	base, parameters, _ := mime.ParseMediaType(info.Type) // An invalid type is treated as unknown.
	sent := defaultMediaType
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
		"Cache-Control":           {"private, no-cache"}, // The rules are checked before each use of a cached copy.
		"Etag":                    {etagOf(info.Tag)},
		// Some proxies hide an aborted response, and those that compress drop the Content-Length. So clients check this size.
		"Martinelli-File-Size": {strconv.FormatInt(info.Size, 10)},
	}
}

// response delays the status and the header until the first bytes have been read, so that a provider failure can still get its
// own status code.
type response struct {
	seam.Request
	writer http.ResponseWriter
	header http.Header
	buffer []byte

	status     int
	headerSent bool
	failure    error
}

func (r *response) Header() http.Header { return r.header }

func (r *response) WriteHeader(status int) { r.status = status }

func (r *response) sendHeader() {
	if !r.headerSent {
		r.headerSent = true
		maps.Copy(r.writer.Header(), r.header)
		r.writer.WriteHeader(r.status)
	}
}

func (r *response) Write(p []byte) (int, error) {
	r.sendHeader()
	r.Pace(len(p))
	_ = http.NewResponseController(r.writer).SetWriteDeadline(time.Now().Add(idleTimeout)) // A server without deadlines has its own limits.
	return r.writer.Write(p)
}

// ReadFrom is how http.ServeContent sends the content. ServeContent drops the error, so ReadFrom keeps it in r.failure.
func (r *response) ReadFrom(content io.Reader) (n int64, _ error) {
	// The struct hides this method, which CopyBuffer would call again.
	n, r.failure = io.CopyBuffer(struct{ io.Writer }{r}, content, r.buffer)
	return n, r.failure
}

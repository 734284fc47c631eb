package api

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads the body of a POST, before the request is served. It asks the rules before it reads a large body, counts
// the buffer against the principal's Memory before it grows, and converts the text to UTF-8. socket.go uses countedMemory
// too.

func (h *handler) tooLarge() error {
	return front.Refuse(front.TooLarge, "a request has at most %d bytes. Send less at a time, or raise APIConfig.MaxBody", h.MaxBody)
}

// receive reads the idempotency key and the body of a POST. The body counts as the principal's memory until release.
func (c *caller) receive(w http.ResponseWriter, r *http.Request, rt *route) (release func(), err error) {
	if keys := r.Header["Idempotency-Key"]; keys != nil {
		// The IETF draft puts a key in quotes, but most clients do not.
		rt.Once = strings.Trim(keys[0], `"`)
		if rt.Once == "" || len(keys) > 1 {
			return nil, front.Wrong("Idempotency-Key", "give one key that is not empty")
		}
	}

	if r.ContentLength > int64(c.MaxBody) {
		return nil, c.tooLarge()
	}

	if !rt.keyInBody && (r.ContentLength > maxSmallBody || r.ContentLength < 0) {
		if err := c.mayBegin(r.Context(), &rt.Request); err != nil {
			return nil, err
		}
	}

	memory := &countedMemory{hold: c.apiSession.Hold}

	// Package grpcapi generates the body while it is read. The memory for that counts as the principal's too, through the function
	// that Weigh returns.
	if inner := front.InnerOf(r.Context()); inner != nil {
		reserve, release := c.apiSession.Weigh(0)
		defer release()
		inner.Reserve, inner.MaxBody = reserve, c.MaxBody
	}

	body, err := memory.read(http.MaxBytesReader(w, r.Body, int64(c.MaxBody)), nil, int(r.ContentLength), c.MaxBody+1)
	switch {
	case err == nil:
		rt.Body, err = toUTF8(r.Header, body)
	case errors.As(err, new(*http.MaxBytesError)):
		err = c.tooLarge()
	case !errors.Is(err, wire.ErrNotExecuted) && !errors.As(err, new(*front.Problem)): // Otherwise a quota or package grpcapi has refused it.
		err = front.Wrong("body", "%v", err)
	}

	if err != nil {
		memory.release()
		return nil, err
	}

	if rt.keyInBody {
		rt.Key = front.InnerOf(r.Context()).Key
	}
	if len(body) > maxUncountedBody {
		c.apiSession.Pace(r.Context(), len(body)) // throttles the principal
	}

	return memory.release, nil
}

// countedMemory is the memory that a message takes while it arrives.
type countedMemory struct {
	hold     func(bytes int) (release func(), err error)
	releases []func()
}

func (c *countedMemory) release() {
	for _, release := range c.releases {
		release()
	}
}

// read appends to b until EOF, or until b has maxBytes bytes. It counts memory before it allocates it. If the size is not known,
// expected is negative, and the capacity doubles each time.
func (c *countedMemory) read(r io.Reader, b []byte, expected, maxBytes int) ([]byte, error) {
	for len(b) < maxBytes {
		if len(b) == cap(b) {
			capacity := min(max(2*cap(b), maxSmallBody), maxBytes)

			// One byte more lets the reader report the end without another step.
			if expected >= len(b) {
				capacity = expected + 1
			}

			// The first maxUncountedBody bytes are free.
			if extra := capacity - max(cap(b), maxUncountedBody); extra > 0 {
				release, err := c.hold(extra)
				if err != nil {
					return b, err
				}
				c.releases = append(c.releases, release)
			}

			b = append(make([]byte, 0, capacity), b...)
		}

		n, err := r.Read(b[len(b):min(cap(b), maxBytes)])
		b = b[:len(b)+n]
		if err == io.EOF {
			break
		} else if err != nil {
			return b, err
		}
	}

	return b, nil
}

// toUTF8 converts a body from UTF-16 or ISO-8859-1 to UTF-8, and drops a byte-order mark.
func toUTF8(header http.Header, body []byte) ([]byte, error) {
	if coding := header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return nil, front.Refuse(unsupportedMedia, "the body is encoded as %.40q. Send it uncompressed", coding)
	}

	name, err := charsetOf(header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}

	switch hasBOM := bytes.HasPrefix(body, []byte("\xff\xfe")) || bytes.HasPrefix(body, []byte("\xfe\xff")); {
	case hasBOM: // Decode reads the byte-order mark, whatever the header says.
	case name == "iso-8859-1" || name == "latin1":
		var text []byte
		for _, b := range body {
			text = utf8.AppendRune(text, rune(b))
		}
		return text, nil
	case name != "" && name != "utf-8" && name != "utf8" && name != "us-ascii" && !strings.HasPrefix(name, "utf-16"):
		return nil, front.Refuse(unsupportedMedia, "the charset %.40q is not supported. Send UTF-8", name)
	case len(body) > 1 && body[0] == 0: // JSON begins with an ASCII character, which reveals the byte order of UTF-16.
		body = append([]byte("\xfe\xff"), body...)
	case len(body) > 1 && body[1] == 0:
		body = append([]byte("\xff\xfe"), body...)
	default:
		return bytes.TrimPrefix(body, []byte("\ufeff")), nil
	}

	text, _, err := charset.Decode(string(body))
	if err != nil {
		return nil, front.Wrong("body", "%v", err)
	}

	return []byte(text), nil
}

// charsetOf returns the charset of a JSON content type. It also accepts the types that curl and fetch give to a body by default.
func charsetOf(contentType string) (string, error) {
	if contentType == "" || contentType == "application/json" {
		return "", nil
	}

	media, parameters, err := mime.ParseMediaType(contentType)
	if err != nil || !strings.HasSuffix(media, "json") && media != "text/plain" && media != "application/x-www-form-urlencoded" {
		return "", front.Refuse(unsupportedMedia, "the body is of the type %.100q. Send application/json", contentType)
	}

	return strings.ToLower(parameters["charset"]), nil
}

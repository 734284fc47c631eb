package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves /files/{store}/{key}, where a store is a named collection of files. It routes the request, lets the API session
// ask the rules and count the quotas, and then passes it to the silo's host of files. That host transfers the bytes, and is
// reached through package seam, which declares the host's interface. signed_urls.go handles requests without a login. Signed URLs
// are called addresses in routes and operations. Of the API session's methods, Hold counts memory against the quota, and Pace
// throttles the transfer.

const (
	fileMethods = "GET, HEAD, PUT, DELETE"
	// principalHeader names the principal for whom a request is meant, percent-encoded. A device sends it with the files that it
	// keeps for one user, because its token or its cookie may be another user's by now.
	principalHeader = "Martinelli-Principal"
	// A transfer counts as fileMemory bytes of its principal's memory. An upload adds its size, up to uploadMemory, because a
	// bucket's client may buffer that much. An upload to a directory adds nothing.
	fileMemory, uploadMemory = 256 << 10, 8 << 20
	// fileWork is how many bytes of a file cost the silo as much as one byte of a message.
	fileWork = 16
)

// fileOps maps HTTP methods to the names of file operations in metrics.
var fileOps = map[string]string{http.MethodGet: "download", http.MethodHead: "download", http.MethodPut: "upload", http.MethodDelete: "remove"}

// fileServer is the HTTP side of a seam.Host. Package seam also builds for browsers, so it cannot refer to the types of net/http.
type fileServer interface {
	ServeFile(http.ResponseWriter, *http.Request, seam.Request) error
}

// addServedStores adds the stores that a pattern names, with or without their prefix. It reports whether there are any.
func (h *handler) addServedStores(pattern string) (found bool) {
	for _, k := range h.Kinds {
		if matches, _ := path.Match(strings.TrimPrefix(pattern, seam.Prefix), strings.TrimPrefix(k.Name(), seam.Prefix)); matches && k.Files() != nil {
			h.served[servedName{kind: k.Name()}] = true
			found = true
		}
	}

	return found
}

// addPublicStores records the stores of Config.Public. It accepts no patterns, so that a new store is never public by accident.
func (h *handler) addPublicStores() error {
	for _, name := range h.Public {
		kind := seam.Prefix + strings.TrimPrefix(name, seam.Prefix)
		if !h.serves(kind) {
			return fmt.Errorf("%q in APIConfig.Public is not a store of files that is served. Check the name, and add it to APIConfig.Serve", name)
		}
		h.public[kind] = true
	}

	return nil
}

// splitFilePath splits the path of a request for a file or its signed URL after the first segment.
func splitFilePath(r *http.Request) (root, rest string, isFile bool) {
	root, rest, found := strings.Cut(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
	return root, rest, found && (root == "files" || root == "addresses")
}

// isSigned reports whether a request for a file has a signature. On any other route that parameter is unknown.
func isSigned(r *http.Request) bool {
	root, _, isFile := splitFilePath(r)
	return isFile && root == "files" && r.URL.Query().Has(signatureParameter)
}

func writesFile(rt *route) bool { return rt.Op == "upload" || rt.Op == "remove" }

// routeFile fills in a route. The key is everything that follows the store, including slashes.
func (h *handler) routeFile(r *http.Request, rt *route) (err error) {
	root, rest, _ := splitFilePath(r)
	name, key, _ := strings.Cut(rest, "/")
	name, _ = url.PathUnescape(name) // EscapedPath is valid.
	rt.Key, _ = url.PathUnescape(key)
	rt.Name, rt.Op, rt.allow = seam.Prefix+name, fileOps[r.Method], fileMethods
	rt.query, err = url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return front.Wrong("query", "%v", err)
	}

	rt.keyInQuery = rt.Key == "-" && rt.query.Has("key")
	if rt.keyInQuery {
		rt.Key = rt.query.Get("key")
	}

	switch {
	case root == "addresses":
		rt.Op, rt.allow = "", onlyGet
		if r.Method == http.MethodGet {
			rt.Op = "address"
		}
	case rt.query.Has(signatureParameter):
		rt.allow = "GET, HEAD"
		if writesFile(rt) {
			rt.Op = ""
		}
		rt.query.Del(signatureParameter)
	}

	switch {
	case !h.serves(rt.Name):
		return front.Refuse(front.NotFound, "no store of files %.100q is served here. Check the name, and APIConfig.Serve", name)
	case rt.Op == "":
		return front.Refuse(methodNotAllowed, "this route takes only %s", rt.allow)
	}

	return h.checkQuery("files", rt)
}

// handleFile answers and counts a request about a file, unless it returns an error.
func (c *caller) handleFile(w http.ResponseWriter, r *http.Request, rt *route) error {
	if err := c.routeFile(r, rt); err != nil {
		return err
	}

	if intended := r.Header.Get(principalHeader); intended != "" {
		if principal, err := url.PathUnescape(intended); err != nil || principal != c.apiSession.Identity().Principal {
			return front.Refuse(unauthenticated, "the login is not that of the principal in the header %s. Sign in as that user", principalHeader)
		}
	}

	return c.serveFile(w, r, rt)
}

// serveFile is handleFile for a request that is already routed. Neither MaxBody nor Timeout limits a transfer, and its login is
// not checked again: a token or a signed URL may expire during a long transfer.
func (c *caller) serveFile(w http.ResponseWriter, r *http.Request, rt *route) error {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	endWithAPISession := func() {
		if apiSessionCtx := c.apiSession.Context(); apiSessionCtx.Err() != nil {
			cancel(explainEnd(apiSessionCtx))
		}
	}
	defer context.AfterFunc(c.apiSession.Context(), endWithAPISession)()

	id := wire.NewID(rt.Name, rt.Key)
	authorize := func(check func(context.Context, wire.ID, bool) error) error {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		return check(ctx, id, writesFile(rt))
	}

	if err := authorize(c.apiSession.BeginFile); err != nil {
		return err
	}

	host, err := seam.HostOf(c.Engine)
	if err != nil {
		return err
	}

	if rt.Op == "address" {
		err = c.serveSignedURL(ctx, w, host, id, r.Header.Get(nameHeader))
		if err == nil {
			c.Metrics.count(&rt.Request, nil)
		}
		return err
	}

	memory := fileMemory
	if !c.FilesOnDisk {
		memory += int(min(uint64(r.ContentLength), uploadMemory)) // An unknown length is -1.
	}

	release, err := c.apiSession.Hold(memory)
	if err != nil {
		return err
	}
	defer release()

	err = host.(fileServer).ServeFile(w, r.WithContext(ctx), seam.Request{
		ID: id, Principal: c.apiSession.Identity().Principal,
		Allowed: func() error { return authorize(c.apiSession.MayUseFile) },
		Pace: func(bytes int) {
			endWithAPISession() // The goroutine of AfterFunc may run long after Revoke has returned.
			c.apiSession.Pace(ctx, bytes/fileWork)
		},
	})

	switch {
	case errors.Is(err, seam.ErrStorage): // The error's text contains paths and names of the provider.
		c.Logger.Warn("the storage of files has failed", "store", rt.Name, "error", err)
		return tryAgain(seam.ErrStorage.Error())
	case err == nil:
		c.Metrics.count(&rt.Request, nil)
	}

	return err
}

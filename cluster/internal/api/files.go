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

// This file serves /files/{store}/{key}, where a store is a named collection of files. It routes the request, has the
// visitor ask the rules and count the quotas, and then passes it to the silo's host of files. That host moves the bytes, and
// is reached through package seam. addresses.go has what lets a request do without a login.

const (
	fileMethods = "GET, HEAD, PUT, DELETE"
	// principalHeader names the principal for whom a request is meant, percent-encoded. A device sends it with the files that it
	// keeps for one user, because its token or its cookie may be another user's by now.
	principalHeader = "Martinelli-Principal"
	// A transfer counts as fileMemory bytes of its principal's memory. An upload adds its size, up to uploadMemory, because
	// a bucket's client may hold so much. One to a directory adds nothing.
	fileMemory, uploadMemory = 256 << 10, 8 << 20
	// fileWork is how many bytes of a file cost the silo as much as one of a message.
	fileWork = 16
)

// fileOps name the requests in metrics.
var fileOps = map[string]string{http.MethodGet: "download", http.MethodHead: "download", http.MethodPut: "upload", http.MethodDelete: "remove"}

// fileServer is a seam.Host. That package builds for browsers, and so cannot name the types of HTTP.
type fileServer interface {
	ServeFile(http.ResponseWriter, *http.Request, seam.Request) error
}

// serveStores adds the stores that a pattern names, with or without their prefix. It says whether there are any.
func (h *handler) serveStores(pattern string) (found bool) {
	for _, k := range h.Kinds {
		if named, _ := path.Match(strings.TrimPrefix(pattern, seam.Prefix), strings.TrimPrefix(k.Name(), seam.Prefix)); named && k.Files() != nil {
			h.served[servedName{kind: k.Name()}] = true
			found = true
		}
	}

	return found
}

// publish notes the stores of Config.Public. It takes no patterns, so that a new store is never public by accident.
func (h *handler) publish() error {
	for _, name := range h.Public {
		kind := seam.Prefix + strings.TrimPrefix(name, seam.Prefix)
		if !h.serves(kind) {
			return fmt.Errorf("%q in APIConfig.Public is no store of files that is served. Check the name, and add it to APIConfig.Serve", name)
		}
		h.public[kind] = true
	}

	return nil
}

// fileOf splits the path of a request for a file or its address after the first segment.
func fileOf(r *http.Request) (root, rest string, isFile bool) {
	root, rest, found := strings.Cut(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
	return root, rest, found && (root == "files" || root == "addresses")
}

// isSigned says whether a request for a file has a signature. On any other route that parameter is unknown.
func isSigned(r *http.Request) bool {
	root, _, isFile := fileOf(r)
	return isFile && root == "files" && r.URL.Query().Has(signatureParameter)
}

func writesFile(to *route) bool { return to.Op == "upload" || to.Op == "remove" }

// routeFile fills in a route. The key is all that follows the store, with its slashes.
func (h *handler) routeFile(r *http.Request, to *route) (err error) {
	root, rest, _ := fileOf(r)
	name, key, _ := strings.Cut(rest, "/")
	name, _ = url.PathUnescape(name) // EscapedPath is valid.
	to.Key, _ = url.PathUnescape(key)
	to.Name, to.Op, to.allow = seam.Prefix+name, fileOps[r.Method], fileMethods
	to.query, err = url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return front.Wrong("query", "%v", err)
	}

	to.keyInQuery = to.Key == "-" && to.query.Has("key")
	if to.keyInQuery {
		to.Key = to.query.Get("key")
	}

	switch {
	case root == "addresses":
		to.Op, to.allow = "", onlyGet
		if r.Method == http.MethodGet {
			to.Op = "address"
		}
	case to.query.Has(signatureParameter):
		to.allow = "GET, HEAD"
		if writesFile(to) {
			to.Op = ""
		}
		to.query.Del(signatureParameter)
	}

	switch {
	case !h.serves(to.Name):
		return front.Refuse(front.NotFound, "no store of files %.100q is served here. Check the name, and APIConfig.Serve", name)
	case to.Op == "":
		return front.Refuse(methodNotAllowed, "this route takes only %s", to.allow)
	}

	return h.checkQuery("files", to)
}

// file answers and counts a request about a file, unless it returns an error.
func (c *caller) file(w http.ResponseWriter, r *http.Request, to *route) error {
	if err := c.routeFile(r, to); err != nil {
		return err
	}

	if meant := r.Header.Get(principalHeader); meant != "" {
		if principal, err := url.PathUnescape(meant); err != nil || principal != c.visitor.Identity().Principal {
			return front.Refuse(unauthenticated, "the login is not that of the principal in the header %s. Sign in as that user", principalHeader)
		}
	}

	return c.serveFile(w, r, to)
}

// serveFile is file for a request that is routed. Neither MaxBody nor Timeout bounds a transfer, and its login is not checked
// again: a token or an address may expire during a long one.
func (c *caller) serveFile(w http.ResponseWriter, r *http.Request, to *route) error {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	endWithVisitor := func() {
		if visit := c.visitor.Context(); visit.Err() != nil {
			cancel(whyEnded(visit))
		}
	}
	defer context.AfterFunc(c.visitor.Context(), endWithVisitor)()

	id := wire.NewID(to.Name, to.Key)
	ask := func(may func(context.Context, wire.ID, bool) error) error {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		return may(ctx, id, writesFile(to))
	}

	if err := ask(c.visitor.BeginFile); err != nil {
		return err
	}

	host, err := seam.HostOf(c.Engine)
	if err != nil {
		return err
	}

	if to.Op == "address" {
		err = c.address(ctx, w, host, id, r.Header.Get(nameHeader))
		if err == nil {
			c.Metrics.count(&to.Request, nil)
		}
		return err
	}

	memory := fileMemory
	if !c.FilesOnDisk {
		memory += int(min(uint64(r.ContentLength), uploadMemory)) // An unknown length is -1.
	}

	release, err := c.visitor.Hold(memory)
	if err != nil {
		return err
	}
	defer release()

	err = host.(fileServer).ServeFile(w, r.WithContext(ctx), seam.Request{
		ID: id, Principal: c.visitor.Identity().Principal,
		Allowed: func() error { return ask(c.visitor.MayUseFile) },
		Pace: func(bytes int) {
			endWithVisitor() // The goroutine of AfterFunc may run long after Revoke has returned.
			c.visitor.Pace(ctx, bytes/fileWork)
		},
	})

	switch {
	case errors.Is(err, seam.ErrStorage): // Its text has paths and names of the provider.
		c.Logger.Warn("the storage of files has failed", "store", to.Name, "error", err)
		return tryAgain(seam.ErrStorage.Error())
	case err == nil:
		c.Metrics.count(&to.Request, nil)
	}

	return err
}

package api

import (
	"context"
	"errors"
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
// is reached through package seam.

const (
	fileMethods = "GET, HEAD, PUT, DELETE"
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
			h.served[servedName{kind: k.Name()}], found = true, true
		}
	}
	return found
}

// fileOf returns what follows /files/ in the path of a request.
func fileOf(r *http.Request) (rest string, isFile bool) {
	return strings.CutPrefix(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "files/")
}

// routeFile fills in a route. The key is all that follows the store, with its slashes.
func (c *caller) routeFile(r *http.Request, rest string, to *route) (err error) {
	name, key, _ := strings.Cut(rest, "/")
	name, _ = url.PathUnescape(name) // EscapedPath is valid.
	to.Key, _ = url.PathUnescape(key)
	to.Name, to.Op, to.allow = seam.Prefix+name, fileOps[r.Method], fileMethods
	if to.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return front.Wrong("query", "%v", err)
	}
	if to.keyInQuery = to.Key == "-" && to.query.Has("key"); to.keyInQuery {
		to.Key = to.query.Get("key")
	}
	switch {
	case !c.serves(to.Name):
		return front.Refuse(front.NotFound, "no store of files %.100q is served here. Check the name, and APIConfig.Serve", name)
	case to.Op == "":
		return front.Refuse(methodNotAllowed, "this route takes only %s", to.allow)
	}
	return c.checkQuery("files", to)
}

// file answers and counts a request about a file, unless it returns an error. Neither MaxBody nor Timeout bounds a transfer, and
// its login is not checked again: a token may expire during a long one.
func (c *caller) file(w http.ResponseWriter, r *http.Request, rest string, to *route) error {
	if err := c.routeFile(r, rest, to); err != nil {
		return err
	}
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
		return may(ctx, id, to.Op != "download")
	}
	if err := ask(c.visitor.BeginFile); err != nil {
		return err
	}
	host, err := seam.HostOf(c.Engine)
	if err != nil {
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

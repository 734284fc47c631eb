package client

import (
	"net/url"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// addFileStoreRoutes adds the routes of a file store.
func (d *document) addFileStoreRoutes(m *check.Model, f *check.FileStore) {
	r := d.newResource(m, f.Name, d.app.docs[f.Pos], "/files/"+url.PathEscape(f.DeclaredName)).withKey(f.Key)
	header := func(name, doc string) object {
		return object{"name": name, "in": "header", "schema": ofType("string"), "description": doc}
	}
	conditions := []object{
		header("If-Match", "The ETag that the file must have."),
		header("If-None-Match", "An ETag that the file must not have, or * for any."),
	}

	bytes := object{"*/*": object{"schema": object{"type": "string", "format": "binary"}}}
	stored := object{"application/json": object{"schema": record(
		object{"size": ofType("integer"), "type": ofType("string"), "time": dateTime(), "tag": ofType("string")}, "size", "type", "time", "tag")}}

	r.addRoute("put", "", "Upload", operation{
		doc: "Stores the body as the file of the key, with its Content-Type.", params: conditions, content: bytes,
		responses: object{"200": object{"description": "Replaced", "content": stored}, "201": object{"description": "Created", "content": stored}},
	})

	r.addRoute("get", "", "Download", operation{
		params: append([]object{header("Range", "One range, such as bytes=0-1023.")}, conditions...),
		responses: object{
			"200": object{"description": "The file", "content": bytes}, "206": object{"description": "The range", "content": bytes},
			"304": object{"description": "Not modified"},
		},
	})

	r.addRoute("delete", "", "Remove", operation{params: conditions})
}

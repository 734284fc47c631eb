package main

import (
	"bytes"
	_ "embed"
	"encoding/base64"
	"html/template"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

//go:embed report.html
var page string

// reportHTML returns a page that needs no other file.
func reportHTML(chapters []chapter, compared bool) ([]byte, error) {
	t, err := template.New("report").Funcs(template.FuncMap{
		"inline": func(svg []byte) template.URL {
			return template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString(svg))
		},
	}).Parse(page)
	if err != nil {
		return nil, err
	}

	var b bytes.Buffer
	err = t.Execute(&b, struct {
		Chapters []chapter
		Compared bool
		Machine  string
	}{chapters, compared, report.Machine()})

	return b.Bytes(), err
}

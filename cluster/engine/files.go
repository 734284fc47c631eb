package engine

import "github.com/martinelli-go/martinelli/grains/files/seam"

// FileHost implements seam.Hosting.
func (e *Engine) FileHost() (seam.Host, error) { return e.Files, nil }

// FileHost implements seam.Hosting.
func (d *Door) FileHost() (seam.Host, error) {
	e, err := d.enter()
	if err != nil {
		return nil, err
	}
	return e.Files, nil
}

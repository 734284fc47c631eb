package engine

import "github.com/martinelli-go/martinelli/grains/files/seam"

// FileHost implements seam.Hosting. It returns the component that serves files. Package seam declares its interface.
func (e *Engine) FileHost() (seam.Host, error) { return e.Files, nil }

// FileHost implements seam.Hosting. The Door is the entry point in front of the Engine.
func (d *Door) FileHost() (seam.Host, error) {
	e, err := d.enter()
	if err != nil {
		return nil, err
	}
	return e.Files, nil
}

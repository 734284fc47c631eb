package web

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// sizes measures what the TypeScript client adds to a page. The script says how.
func (r *run) sizes(ctx context.Context) error {
	result, err := child.Run(ctx, r.Root, "node", "cluster/web/scripts/sizes.js")
	if err != nil {
		return err
	}

	var bytes struct{ Calls, Live float64 }
	if err := json.Unmarshal([]byte(result.Output), &bytes); err != nil || bytes.Calls == 0 || bytes.Live == 0 {
		return fmt.Errorf("the script has printed no sizes: %s", result.Output)
	}

	r.AtMost("client for calls alone, KB with brotli", bytes.Calls/1000, 5)
	r.AtMost("live client with hooks, KB with brotli", bytes.Live/1000, 18)
	return nil
}

package host

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// conditionalFiles calls meanwhile during each change, and then checks its condition.
type conditionalFiles struct {
	seam.Host
	meanwhile func()
}

func (c conditionalFiles) Put(ctx context.Context, id wire.ID, _ io.Reader, u seam.Upload) (seam.Info, error) {
	return seam.Info{}, c.Delete(ctx, id, u.Allows)
}

func (c conditionalFiles) Delete(_ context.Context, _ wire.ID, allows seam.Condition) error {
	c.meanwhile()
	if allows != nil && !allows("tag") {
		return seam.ErrChanged
	}
	return nil
}

func TestAnActionThatLosesItsKeyChangesNoFile(t *testing.T) {
	t.Parallel()
	errLost := errors.New("the key is elsewhere")
	for _, c := range []struct {
		allows     seam.Condition
		lost, want error
	}{
		{nil, nil, nil},
		{func(tag string) bool { return tag == "other" }, nil, seam.ErrChanged},
		{nil, errLost, errLost},
	} {
		var lost error
		f := fencedFiles{conditionalFiles{meanwhile: func() { lost = c.lost }}, "develop", func() error { return lost }}
		id := wire.NewID("files:photos", "k")
		_, err := f.Put(t.Context(), id, nil, seam.Upload{Allows: c.allows})
		require.ErrorIs(t, err, c.want)
		require.ErrorIs(t, f.Delete(t.Context(), id, c.allows), c.want)
	}
}

package wine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the methods of User for photographs. Upload stores the bytes in a Picture grain and adds the hash to Photos, in
// one transaction. That change starts the process classify, whose verdict Upload waits for briefly.

// Photos names the photographs of each customer. User.Upload and User.RemovePhoto write it.
var Photos = variable.By[UserID](variable.Set[PhotoID]("photos"))

const (
	// MaxPhoto is the largest upload in bytes. It leaves room for the rest of a call, whose limit is 1 MiB.
	MaxPhoto = 1_000_000
	// verdictTimeout is how long an upload waits for classify. Other calls of that customer wait meanwhile.
	verdictTimeout      = time.Second
	verdictPollInterval = 10 * time.Millisecond
)

// Match is the result of an upload: the id of the photograph, and its [Verdict].
type Match struct {
	Wine    WineID  // the most similar wine
	Score   float64 // the similarity, from 0 to 1
	Known   bool    // whether the similarity is high enough to identify the wine
	Photo   PhotoID
	Pending bool // the photograph is kept, but has no verdict yet: read [Verdicts] later
}

// Errors about photographs. An upload that is not a JPEG returns a *[NotJPEG].
var (
	ErrPhotoSize = errors.New("photograph of unacceptable size")
	ErrNoLabels  = errors.New("this silo was started without label photographs")
	ErrNoPhoto   = errors.New("no such photograph")
)

// NotJPEG is the error for an upload that is in another format, or is a damaged JPEG.
type NotJPEG struct {
	Format string // detected from the first bytes, such as "image/png"; "" for an empty upload
}

func (e *NotJPEG) Error() string {
	switch e.Format {
	case "":
		return "the upload is empty: upload a JPEG"
	case "image/jpeg":
		return "the upload is a damaged or incomplete JPEG: save it and upload it again"
	}

	return "the upload is not a JPEG but " + e.Format + ": convert it and upload it again"
}

func (u *user) Upload(ctx context.Context, jpeg []byte) (Match, error) {
	switch {
	case !u.hasLabels:
		return Match{}, ErrNoLabels
	case len(jpeg) == 0:
		return Match{}, &NotJPEG{}
	case len(jpeg) > MaxPhoto:
		return Match{}, fmt.Errorf("%w: it has %d bytes, and the limit is %d; scale it down", ErrPhotoSize, len(jpeg), MaxPhoto)
	}

	id := PhotoIDOf(jpeg)
	err := txn.Atomic(ctx, u, func(ctx context.Context) error {
		if err := GetPicture(u, id).Keep(ctx, u.Key(), jpeg); err != nil {
			return err
		}
		if err := u.trackRatings(ctx); err != nil {
			return err
		}

		return Photos.At(u, u.Key()).Add(ctx, id)
	})
	if err != nil {
		return Match{}, err
	}

	return u.awaitVerdict(ctx, id), nil
}

// awaitVerdict returns no error, because the photograph is kept whether or not its verdict can be read in time.
func (u *user) awaitVerdict(ctx context.Context, id PhotoID) Match {
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()

	for {
		if v, found, err := Verdicts.At(u, u.Key()).Get(ctx, id); err == nil && found {
			return Match{Wine: v.Wine, Score: float64(v.Permille) / 1000, Known: v.Known, Photo: id}
		}

		select {
		case <-time.After(verdictPollInterval):
		case <-ctx.Done():
			return Match{Photo: id, Pending: true}
		}
	}
}

func (u *user) Photo(ctx context.Context, id PhotoID) ([]byte, error) {
	return GetPicture(u, id).Fetch(ctx, u.Key())
}

func (u *user) RemovePhoto(ctx context.Context, id PhotoID) error {
	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		if err := GetPicture(u, id).Release(ctx, u.Key()); err != nil {
			return err
		}
		return Photos.At(u, u.Key()).Remove(ctx, id)
	})
}

package wine

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file has the process classify. A silo runs it for a customer whenever a variable that it has read changes. It gives
// each new photograph a verdict, and then assigns the customer's favourites: the wines that were recognised or liked
// earlier, without the dismissed ones, plus the rated ones. favorites.go explains those sets.

// Verdict says what a photograph shows.
type Verdict struct {
	Wine     WineID // the wine that is most alike, if there is one
	Permille int64  // how much, 0 to 1000
	Known    bool   // whether that is enough to say that it is this wine
}

// Verdicts has a verdict for each photograph of a customer, recognised or not. The process classify writes it.
var Verdicts = variable.By[UserID](variable.Map[PhotoID, Verdict]("verdicts"))

// Labels is the image processing of a silo; see [Shop]. It is an interface so that devices do not link it.
type Labels interface {
	// Reduce returns the thumbnail of a photograph. Errors: *NotJPEG, ErrPhotoSize.
	Reduce(jpeg []byte) (thumbnail string, err error)
	// Recognize says what a thumbnail shows.
	Recognize(thumbnail string) (Verdict, error)
}

// classify turns the photographs of each customer into favourites.
func classify(labels Labels) dataflow.Rule {
	return dataflow.ForEach("classify", Photos, func(ctx context.Context, t *dataflow.Turn, u UserID) error {
		liked, err := recognizeAll(ctx, t, u, labels)
		if err != nil {
			return err
		}

		old, err := earlier.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range old {
			liked[wine] = true
		}

		unwanted, err := dismissed.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range unwanted {
			delete(liked, wine)
		}

		// Assign removes a wine that it once added and is no longer given, whoever else has added it. So it is
		// given the rated wines too.
		wanted, err := rated.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range wanted {
			liked[wine] = true
		}

		return Favorites.At(t, u).Assign(ctx, maps.Keys(liked))
	})
}

// recognizeAll makes a customer's verdicts follow the photographs, and returns the wines that they show.
func recognizeAll(ctx context.Context, t *dataflow.Turn, u UserID, labels Labels) (map[WineID]bool, error) {
	photos, err := Photos.At(t, u).All(ctx)
	if err != nil {
		return nil, err
	}

	verdicts, err := Verdicts.At(t, u).All(ctx)
	if err != nil {
		return nil, err
	}

	shown := map[WineID]bool{}
	unused := maps.Collect(verdicts)
	for id := range photos {
		v, held := unused[id]
		delete(unused, id)
		if !held {
			v, err = recognize(ctx, t, u, id, labels)
			if err != nil {
				return nil, fmt.Errorf("photograph %s of %s: %w", id, u, err)
			}
		}

		if v.Known {
			shown[v.Wine] = true
		}
	}

	return shown, Verdicts.At(t, u).Remove(ctx, slices.Collect(maps.Keys(unused))...)
}

// recognize writes and returns the verdict of one photograph. If the thumbnail has not reached this silo, it writes
// nothing: the process runs again when the thumbnail arrives.
func recognize(ctx context.Context, t *dataflow.Turn, u UserID, id PhotoID, labels Labels) (Verdict, error) {
	small, _, err := Thumbnails.At(t, id).Value(ctx)
	if err != nil || small == "" {
		return Verdict{}, err
	}
	if labels == nil {
		return Verdict{}, ErrNoLabels
	}

	v, err := labels.Recognize(small)
	if err != nil {
		return Verdict{}, err
	}

	return v, Verdicts.At(t, u).Set(ctx, id, v)
}

package s3

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// For Google Cloud Storage, minio-go streams each object in one PUT. Such a request cannot be retried, and times out when the
// user's upload pauses. Google supports multipart uploads, so this file performs one with the client's low-level calls.

// putParts stores an object from parts in memory. size is negative if it is unknown. After an error, Delete removes the parts.
func (b *Bucket) putParts(ctx context.Context, object string, content io.Reader, size int64) error {
	source := &partReader{content: content, remaining: size}
	part, err := source.next()
	if err != nil {
		return err
	}
	if len(part) < partSize {
		return b.putWhole(ctx, object, bytes.NewReader(part), int64(len(part)))
	}

	id, err := b.client.NewMultipartUpload(ctx, b.name, object, minio.PutObjectOptions{})
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden { // The access keys may not allow multipart uploads.
		return b.putWhole(ctx, object, io.MultiReader(bytes.NewReader(part), content), size)
	}
	if err != nil {
		return err
	}

	var stored []minio.CompletePart
	for number := 1; len(part) > 0; number++ {
		options := minio.PutObjectPartOptions{DisableContentSha256: true} // Google does not support streaming signatures.
		done, err := b.client.PutObjectPart(ctx, b.name, object, id, number, bytes.NewReader(part), int64(len(part)), options)
		if err != nil {
			return err
		}
		stored = append(stored, minio.CompletePart{PartNumber: number, ETag: done.ETag})

		part, err = source.next()
		if err != nil {
			return err
		}
	}

	_, err = b.client.CompleteMultipartUpload(ctx, b.name, object, id, stored, minio.PutObjectOptions{})
	return err
}

func (b *Bucket) putWhole(ctx context.Context, object string, content io.Reader, size int64) error {
	_, err := b.client.Client.PutObject(ctx, b.name, object, content, size, minio.PutObjectOptions{})
	return err
}

// partReader cuts content into parts, which share one buffer.
type partReader struct {
	content   io.Reader
	remaining int64 // bytes still to be read; negative if unknown
	buffer    bytes.Buffer
}

// next returns the next part, which is empty after the last.
func (r *partReader) next() ([]byte, error) {
	want := int64(partSize)
	if r.remaining >= 0 {
		want = min(want, r.remaining)
	}

	r.buffer.Reset()
	r.buffer.Grow(partSize + bytes.MinRead)

	// Unlike io.ReadFull, this does not confuse the end of the content with its error io.ErrUnexpectedEOF.
	n, err := r.buffer.ReadFrom(io.LimitReader(r.content, want))
	switch {
	case err != nil:
		return nil, err
	case r.remaining >= 0 && n < want:
		return nil, io.ErrUnexpectedEOF
	case r.remaining >= 0:
		r.remaining -= n
	case n < want:
		r.remaining = 0
	}

	return r.buffer.Bytes(), nil
}

// Package s3 stores the contents of the files of package grains/files in an S3 bucket, or on an S3-compatible server.
// It is a separate module, so other programs do not depend on its client library.
//
// The bucket must exist, and should be private and have versioning off. The access keys must allow these actions:
//
//	s3:GetObject, s3:PutObject, s3:DeleteObject, s3:AbortMultipartUpload   on its objects
//	s3:ListBucket, s3:ListBucketMultipartUploads, s3:GetBucketVersioning   on the bucket
//
// At Google Cloud Storage, files of over 8 MiB need storage.multipartUploads.create, which the role Storage Object User has.
// Without it, such a file is sent in one request, which is not retried.
//
// Without s3:ListBucket, S3 answers a request for a missing object as if access were denied. An upload holds up to 8 MiB of
// memory. An erasure (the permanent removal of a user's data) cannot see or reach the deleted objects that a bucket with soft
// delete retains. Google Cloud Storage enables soft delete by default, for seven days. Several clusters can share a bucket: the
// names of a cluster's objects begin with its id.
package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Config identifies the bucket that stores the files, and how to access it.
type Config struct {
	// Endpoint is the address of the server, such as "https://s3.eu-west-1.amazonaws.com". Required.
	Endpoint string
	// Bucket is required.
	Bucket string
	// Prefix is a folder in the bucket. Default: none.
	Prefix string
	// Region is the bucket's region. Default: the server is asked, which requires s3:GetBucketLocation.
	Region string
	// AccessKey and SecretKey are required, unless Credentials is set. Nothing is taken from the environment.
	AccessKey, SecretKey string
	// Credentials replaces the access keys, for example with the credentials of a role: credentials.NewIAM("").
	Credentials *credentials.Credentials
	// Transport replaces the default transport of minio-go, for example to trust a CA of your own.
	Transport http.RoundTripper
}

const (
	// partSize is the size of one part of a multipart upload. It is large enough for the largest file to fit in the 10,000 parts
	// that S3 allows.
	partSize = 8 << 20
	// maxAttempts is the maximum number of attempts per request. With more, an outage would be reported late.
	maxAttempts = 3
)

// Bucket is a files.Provider, for silo.Config.Files.
type Bucket struct {
	client       minio.Core
	name, prefix string
	isGoogle     bool
}

// New validates a Config, and returns its Bucket. It makes no request, so a silo can start while the server is down. siloctl
// status then reports the outage.
func New(c Config) (*Bucket, error) {
	endpoint, err := url.Parse(c.Endpoint)
	if err != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http" ||
		endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("s3: Config.Endpoint is not the address of a server. Give one without a path, such as https://s3.eu-west-1.amazonaws.com")
	}
	if err := s3utils.CheckValidBucketName(c.Bucket); err != nil {
		return nil, fmt.Errorf("s3: Config.Bucket: %w", err)
	}
	if c.Credentials == nil && (c.AccessKey == "" || c.SecretKey == "") {
		return nil, errors.New("s3: Config has no keys. Set AccessKey and SecretKey, or Credentials")
	}

	if c.Transport == nil {
		c.Transport, err = minio.DefaultTransport(endpoint.Scheme == "https")
		if err != nil {
			return nil, fmt.Errorf("s3: %w", err)
		}
	}

	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: cmp.Or(c.Credentials, credentials.NewStaticV4(c.AccessKey, c.SecretKey, "")), Secure: endpoint.Scheme == "https",
		Region: c.Region, Transport: uploadTimeout{c.Transport}, MaxRetries: maxAttempts,
	})
	if err != nil {
		return nil, fmt.Errorf("s3: %w", err)
	}

	return &Bucket{*client, c.Bucket, strings.Trim(c.Prefix, "/"), s3utils.IsGoogleEndpoint(*client.EndpointURL())}, nil
}

func (b *Bucket) objectOf(name string) string { return path.Join(b.prefix, name) }

func (b *Bucket) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}

	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		err = fs.ErrNotExist
	}

	return fmt.Errorf("s3: %s in bucket %s: %w", operation, b.name, err)
}

// Put implements files.Provider.
func (b *Bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if b.isGoogle && (size < 0 || size > partSize) {
		return b.wrapError("storing "+name, b.putParts(ctx, b.objectOf(name), content, size))
	}

	if size >= 0 && size <= partSize { // A request from memory can be retried, and a slow client cannot make it time out.
		whole := make([]byte, size)
		if _, err := io.ReadFull(content, whole); err != nil {
			return err
		}
		content = bytes.NewReader(whole)
	}
	_, err := b.client.Client.PutObject(ctx, b.name, b.objectOf(name), content, size, minio.PutObjectOptions{PartSize: partSize})
	return b.wrapError("storing "+name, err)
}

// Get implements files.Provider.
func (b *Bucket) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}

	content, _, header, err := b.client.GetObject(ctx, b.name, b.objectOf(name), options)
	switch {
	case offset > 0 && minio.ToErrorResponse(err).Code == minio.InvalidRange: // A read has resumed after the last byte.
		return http.NoBody, nil
	case offset > 0 && err == nil && header.Get("Content-Range") == "": // HTTP allows a server or a proxy to ignore the range.
		_, err = io.CopyN(io.Discard, content, offset)
		if err != nil && err != io.EOF {
			return nil, b.wrapError("reading "+name, errors.Join(err, content.Close()))
		}
		return content, nil
	}

	return content, b.wrapError("reading "+name, err)
}

// Delete implements files.Provider.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	// Remove the parts first, because an upload that completes in the meantime leaves an object.
	if err := b.client.RemoveIncompleteUpload(ctx, b.name, b.objectOf(name)); err != nil {
		return b.wrapError("aborting the upload of "+name, err)
	}

	err := b.wrapError("deleting "+name, b.client.RemoveObject(ctx, b.name, b.objectOf(name), minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	return err
}

// KeepsDeleted implements files.Provider. A bucket whose versioning is suspended still has its earlier versions.
func (b *Bucket) KeepsDeleted(ctx context.Context) (bool, error) {
	versioning, err := b.client.GetBucketVersioning(ctx, b.name)
	if minio.ToErrorResponse(err).Code == minio.NotImplemented { // The server does not support versioning.
		return false, nil
	}
	return versioning.Status != "", b.wrapError("asking about versions", err)
}

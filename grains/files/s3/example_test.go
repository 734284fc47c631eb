package s3_test

import (
	"context"
	"log"
	"os"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files/s3"
)

func Example() {
	bucket, err := s3.New(s3.Config{
		Endpoint: "https://s3.eu-west-1.amazonaws.com", Bucket: "shop-files",
		AccessKey: os.Getenv("S3_ACCESS_KEY"), SecretKey: os.Getenv("S3_SECRET_KEY"),
	})
	if err != nil {
		log.Fatal(err)
	}

	log.Fatal(silo.Run(context.Background(), silo.Config{Files: bucket /* and Grains, DataDir, Listen, Join */}))
}

package natsserver

// CloseBucket closes the connection to the bucket, as the client of NATS does after an error that it does not know.
func (p *Server) CloseBucket() { p.newest.Load().bucket.close() }

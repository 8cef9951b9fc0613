// HTTP: the subset of HTTP/1.1 (RFC 9112) that a node needs to report its status and metrics.
//
// Owns parsing request heads and writing responses. It supports only GET and HEAD, one request per connection and no request
// bodies. Anything else gets an error with a specific status.
//
// It never opens a socket, reads a clock or interprets a path. `HTTPRequestParser` enforces size limits; the caller enforces
// timeouts.
//
// Where to start reading: `HTTPRequestParser.next(in:)`, then `HTTPResponse`.

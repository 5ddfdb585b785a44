package fencehttp

// Parse exports the server's parser of the Fencing-Token header to the tests.
var Parse = parse

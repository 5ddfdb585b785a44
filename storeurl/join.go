package storeurl

import "errors"

// Join combines the URLs of independent servers into one URL for a quorum of them. A single URL
// is returned unchanged. Join fails if urls is empty, or if the store does not support quorums.
func Join(urls []*URL) (*URL, error) {
	if len(urls) == 1 {
		return urls[0], nil
	}
	if len(urls) == 0 || urls[0].opener.Join == nil {
		return nil, errors.New("several URLs form a quorum, which this store does not support: give one URL, with the hosts of a cluster separated by commas")
	}
	return urls[0].opener.Join(urls)
}

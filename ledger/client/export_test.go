package client

// SetMaxListing lowers the limit on the bytes of a paged listing.
func (c *Client) SetMaxListing(n int) { c.maxListing = n }

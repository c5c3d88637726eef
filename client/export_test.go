package client

// SetMaxListing lowers the limit on the bytes of a paged listing.
func (c *Client) SetMaxListing(n int) { c.maxListing = n }

// Try requests a dry run of a signed transaction.
var Try = (*Client).try

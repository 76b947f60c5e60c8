package nsquorum

import (
	"errors"
	"strconv"
)

// A confirmation is a node's answer to a publish.
type confirmation struct {
	id string
	// It is -1 if the node has not said.
	duplicates  int
	headerCount int
}

func (c *confirmation) read(answer *response) error {
	if string(answer.body) != "OK" {
		return errors.New("the body is not OK")
	}
	c.id = answer.Header.Get("X-Nsq-Id")
	// A missing header counts as 0.
	c.headerCount, _ = strconv.Atoi(answer.Header.Get("X-Nsq-Headers"))
	count, err := strconv.Atoi(answer.Header.Get("X-Nsq-Duplicates"))
	switch isDuplicate := answer.Header.Get("X-Nsq-Duplicate"); {
	case err == nil:
		c.duplicates = count
	case isDuplicate == "true":
		c.duplicates = 1
	case isDuplicate == "":
		c.duplicates = -1
	}
	return nil
}

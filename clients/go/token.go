package nsquorum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf16"
)

// A token is an account's secret, which may live in a file that changes. An empty text stands for no token.
type token struct {
	file string
	text atomic.Pointer[string]
}

func newToken(text, file string) (*token, error) {
	t := &token{}
	t.text.Store(&text)
	switch {
	case text != "" && file != "":
		return nil, errors.New("give either Token or TokenFile")
	case text != "":
		return t, t.set(text)
	case file == "":
		return t, nil
	}
	// Symbolic links stay unresolved, because Kubernetes renews a secret by changing one.
	var err error
	if t.file, err = filepath.Abs(file); err != nil {
		return nil, err
	}
	return t, t.read()
}

func (t *token) get() string { return *t.text.Load() }

func (t *token) set(text string) error {
	text = strings.TrimSpace(text)
	if text == "" || strings.IndexFunc(text, unicode.IsControl) >= 0 {
		return errors.New("the token must be one line of text")
	}
	t.text.Store(&text)
	return nil
}

func (t *token) read() error {
	data, err := os.ReadFile(t.file)
	if err != nil {
		return fmt.Errorf("cannot read the token: %w", err)
	}
	return t.set(decodeText(data))
}

// readAgain keeps the token if its file is missing or invalid. It skips a pipe, whose second read may wait for ever.
func (t *token) readAgain() {
	if info, err := os.Stat(t.file); err == nil && info.Mode().IsRegular() {
		_ = t.read()
	}
}

// decodeText takes the encodings that the command nsquorum takes. Windows' tools write UTF-16 and byte order marks.
func decodeText(data []byte) string {
	var order binary.ByteOrder = binary.LittleEndian
	if bytes.HasPrefix(data, []byte{0xFE, 0xFF}) {
		order = binary.BigEndian
	} else if !bytes.HasPrefix(data, []byte{0xFF, 0xFE}) {
		return strings.TrimPrefix(string(data), byteOrderMark)
	}
	var units []uint16
	for i := 2; i+1 < len(data); i += 2 {
		units = append(units, order.Uint16(data[i:]))
	}
	return string(utf16.Decode(units))
}

package nsquorum

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
)

const (
	serversOfUp   = "127.0.0.1:4151,127.0.0.1:4251,127.0.0.1:4351"
	byteOrderMark = "\uFEFF"
)

// The ports of addresses without one, by scheme.
var defaultPorts = map[string]string{"https": "443", "http": "80", "": "4151"}

// withEnvironment is only for a client without servers: the environment's credentials belong to its own servers.
func withEnvironment(config Config) Config {
	isSeparator := func(r rune) bool { return r == ',' || r == ' ' }
	config.Servers = strings.FieldsFunc(os.Getenv("NSQUORUM_SERVER"), isSeparator)
	if len(config.Servers) == 0 {
		config.Servers = strings.Split(serversOfUp, ",")
	}
	config.CAFile = valueOr(config.CAFile, os.Getenv("NSQUORUM_TLS_CA"))
	config.CertFile = valueOr(config.CertFile, os.Getenv("NSQUORUM_TLS_CERT"))
	config.KeyFile = valueOr(config.KeyFile, os.Getenv("NSQUORUM_TLS_KEY"))
	if config.Token == "" {
		config.TokenFile = valueOr(config.TokenFile, os.Getenv("NSQUORUM_TOKEN_FILE"))
	}
	return config
}

func parseNodes(config Config) ([]*node, error) {
	if len(config.Servers) == 0 {
		return nil, errors.New("Servers must name at least one node, or be nil")
	}
	settings, err := readTLS(config)
	if err != nil {
		return nil, err
	}
	hasHTTPS := strings.Contains(strings.ToLower(strings.Join(config.Servers, ",")), "https://")
	needsScheme := hasHTTPS || config.CAFile != "" || config.CertFile != ""
	hasToken := config.Token != "" || config.TokenFile != ""
	var nodes []*node
	for _, server := range config.Servers {
		address, err := parseServer(strings.TrimSpace(server))
		if err != nil {
			return nil, err
		}
		if address.Scheme == "" && needsScheme {
			return nil, fmt.Errorf("with TLS settings, write https://%s or http://%[1]s", address.Host)
		}
		node := newNode(address.Host, address.Hostname())
		node.port = valueOr(address.Port(), defaultPorts[address.Scheme])
		isLoopback := strings.EqualFold(node.host, "localhost") || net.ParseIP(node.host).IsLoopback()
		if address.Scheme == "" && hasToken && !isLoopback {
			return nil, fmt.Errorf("the token would go to %s without TLS: write https:// and the node's HTTPS port, "+
				"or http://%[1]s to accept clear text", net.JoinHostPort(node.host, node.port))
		}
		if address.Scheme == "https" {
			node.tls = settings.Clone()
			node.tls.ServerName = node.host
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

func parseServer(server string) (*url.URL, error) {
	if strings.Contains(server, "@") {
		return nil, errors.New("a server's address takes no user or password: give a token")
	}
	text := strings.TrimRight(server, "/")
	if !strings.Contains(server, "://") {
		text = "//" + text
	}
	address, err := url.Parse(text)
	if err != nil || defaultPorts[address.Scheme] == "" || !hasValidHost(address) || address.Path != "" ||
		strings.ContainsAny(server, ",?#") {
		return nil, fmt.Errorf("a server is https://HOST[:PORT], http://HOST[:PORT] or HOST[:PORT], not %q", server)
	}
	return address, nil
}

// hasValidHost adds to url.Parse, which takes any digits for a port, and reads ::1 as the host ":" with the port 1.
func hasValidHost(address *url.URL) bool {
	port, err := strconv.ParseUint(valueOr(address.Port(), "80"), 10, 16)
	lacksBrackets := strings.Contains(address.Hostname(), ":") && !strings.HasPrefix(address.Host, "[")
	return err == nil && port > 0 && address.Hostname() != "" && !lacksBrackets
}

func readTLS(config Config) (*tls.Config, error) {
	settings := &tls.Config{}
	if config.CAFile != "" {
		authorities, err := readPEM(config.CAFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the authorities: %w", err)
		}
		settings.RootCAs = x509.NewCertPool()
		if !settings.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, fmt.Errorf("%s contains no certificate in PEM", config.CAFile)
		}
	}
	if config.CertFile != "" {
		keyFile := valueOr(config.KeyFile, config.CertFile)
		certificate, err := readCertificate(config.CertFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the certificate %s with the key %s: %w", config.CertFile, keyFile, err)
		}
		settings.Certificates = []tls.Certificate{certificate}
	}
	return settings, nil
}

func readCertificate(certFile, keyFile string) (tls.Certificate, error) {
	certificate, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

// readPEM removes the byte order marks and the indentation that the command nsquorum ignores.
func readPEM(file string) ([]byte, error) {
	data, err := os.ReadFile(file)
	lines := bytes.Split(data, []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.TrimLeft(line, byteOrderMark+" \t")
	}
	return bytes.Join(lines, []byte("\n")), err
}

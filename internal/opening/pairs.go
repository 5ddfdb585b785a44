package opening

import (
	"regexp"
	"strings"

	"github.com/pawlock/pawl/internal/percent"
)

// Keywords parses a libpq connection string, such as name=value name='a value'. It returns nil for any
// other text.
func Keywords(text string) (pairs [][2]string) {
	pair := regexp.MustCompile(`(?s)^([\w.]+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)(?:[^\s\\]|\\.)*)|$)(?:\s+|$)`)
	escaped := regexp.MustCompile(`(?s)\\(.)`)
	for text != "" {
		m := pair.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		pairs = append(pairs, [2]string{m[1], escaped.ReplaceAllString(m[2]+m[3], "$1")})
		text = text[len(m[0]):]
	}
	return pairs
}

// PairsURL converts the name-value pairs of a database connection string to a URL. It returns false if
// they are malformed, or if they name no host, because clients differ in their default host.
func PairsURL(scheme string, pairs [][2]string) (string, bool) {
	var query []string
	place := map[string]string{}
	for _, p := range pairs {
		switch name, value := p[0], p[1]; {
		case name != "password" && name != "options" && strings.Contains(value, "="):
			return "", false // a separator is probably missing, so the value includes the next pair, which may be the password
		case name == "dbname":
			place[name] = percent.Encode(value, "%/?&@#,;")
		case name == "host", name == "port":
			place[name] = percent.Encode(value, "%/?&@#")
		case value != "":
			query = append(query, percent.Encode(name, "%&@")+"="+percent.Encode(value, "%&@"))
		}
	}
	hosts, ports := strings.Split(place["host"], ","), strings.Split(place["port"], ",")
	portsFit := len(ports) == 1 || len(ports) == len(hosts) // one for all hosts, or one for each
	if place["host"] == "" || !portsFit {
		return "", false
	}
	for i, host := range hosts {
		if strings.Count(host, ":") > 1 && host[0] != '%' && host[0] != '[' {
			hosts[i] = "[" + host + "]"
		}
		if port := ports[i%len(ports)]; port != "" {
			hosts[i] += ":" + port
		}
	}
	return scheme + "://" + strings.Join(hosts, ",") + "/" + place["dbname"] + "?" + strings.Join(query, "&"), true
}

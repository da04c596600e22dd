package naming

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// TopicAllows reports whether Kafka allows a character in a topic name.
func TopicAllows(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' || r == '-'
}

// TopicSegment converts a schema or table name for use in a topic name. A name with only valid characters is
// unchanged. Any other name is transliterated, and followed by a dash and the first 8 hex digits of its SHA-256.
// Names with the same transliteration thus get different topics.
//
// The result for a name must never change, or the table would move to another topic.
func TopicSegment(name string) string {
	if clean := strings.IndexFunc(name, func(r rune) bool { return !TopicAllows(r) }) < 0; clean {
		return name
	}
	var b strings.Builder
	for i, r := range name {
		if r == utf8.RuneError {
			if _, size := utf8.DecodeRuneInString(name[i:]); size == 1 { // not UTF-8
				fmt.Fprintf(&b, "_%02x", name[i])
				continue
			}
		}
		transliterate(&b, r)
	}
	sum := sha256.Sum256([]byte(name))
	return b.String() + "-" + hex.EncodeToString(sum[:4])
}

// transliterate writes r using only valid topic characters. Latin, Greek and Cyrillic letters become their usual
// ASCII spelling. Other letters become their code point, and everything else an underscore.
func transliterate(b *strings.Builder, r rune) {
	if TopicAllows(r) {
		b.WriteRune(r)
		return
	}
	lower := unicode.ToLower(r)
	if s, ok := latin[lower]; ok {
		if lower != r && s != "" {
			s = strings.ToUpper(s[:1]) + s[1:]
		}
		b.WriteString(s)
		return
	}
	base, _ := utf8.DecodeRuneInString(norm.NFD.String(string(r)))
	switch {
	case base != r && TopicAllows(base): // a letter with an accent
		b.WriteRune(base)
	case base != r && latin[unicode.ToLower(base)] != "":
		transliterate(b, base)
	case unicode.IsLetter(r) || unicode.IsDigit(r):
		fmt.Fprintf(b, "_%04x", r)
	case unicode.Is(unicode.Mn, r): // a combining mark
	default:
		b.WriteByte('_')
	}
}

// latin maps lower-case letters to ASCII, except for those that are just an accented ASCII letter.
var latin = map[rune]string{
	'ß': "ss", 'æ': "ae", 'œ': "oe", 'ø': "o", 'ł': "l", 'đ': "d", 'ð': "d", 'þ': "th", 'ı': "i", 'ħ': "h",

	'а': "a", 'б': "b", 'в': "v", 'г': "g", 'д': "d", 'е': "e", 'ё': "yo", 'ж': "zh", 'з': "z", 'и': "i", 'й': "y",
	'к': "k", 'л': "l", 'м': "m", 'н': "n", 'о': "o", 'п': "p", 'р': "r", 'с': "s", 'т': "t", 'у': "u", 'ф': "f",
	'х': "kh", 'ц': "ts", 'ч': "ch", 'ш': "sh", 'щ': "shch", 'ъ': "", 'ы': "y", 'ь': "", 'э': "e", 'ю': "yu", 'я': "ya",
	'і': "i", 'ї': "yi", 'є': "ye", 'ґ': "g", 'ў': "u", 'ј': "j", 'љ': "lj", 'њ': "nj", 'ђ': "dj", 'ћ': "c", 'џ': "dz",

	'α': "a", 'β': "v", 'γ': "g", 'δ': "d", 'ε': "e", 'ζ': "z", 'η': "i", 'θ': "th", 'ι': "i", 'κ': "k", 'λ': "l",
	'μ': "m",
	'ν': "n", 'ξ': "x", 'ο': "o", 'π': "p", 'ρ': "r", 'σ': "s", 'ς': "s", 'τ': "t", 'υ': "y", 'φ': "f", 'χ': "ch",
	'ψ': "ps", 'ω': "o",
}

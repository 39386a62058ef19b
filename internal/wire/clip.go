package wire

import "unicode/utf8"

// Clip returns the longest prefix of a text that has at most maxBytes, and splits no character. A byte that is not valid
// UTF-8 counts as one character, and stays as it is. The result shares the memory of the text.
func Clip(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	for start := maxBytes - 1; start >= 0 && start > maxBytes-utf8.UTFMax; start-- {
		if _, size := utf8.DecodeRuneInString(text[start:]); start+size > maxBytes {
			return text[:start]
		}
	}
	return text[:maxBytes]
}

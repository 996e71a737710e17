// Extracts a file's SHA-256 or SHA-512 checksum from text. The text may
// be the bare digits, one line of a checksum tool's output, or a whole file such as SHA512SUMS.
// These formats are recognised:
//
//   e3b0...  debian.qcow2              sha256sum, sha512sum
//   SHA512 (debian.qcow2) = cf83...    BSD
//   SHA2-512(debian.qcow2)= cf83...    OpenSSL
//   SHA256   E3B0...  C:\d.img         PowerShell
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Returns the checksum as 32 or 64 bytes. `name` selects the file if the text has several
/// checksums, and may be empty otherwise. Fails with errc::invalid_argument if the text has no
/// checksum of the right length, uses another algorithm, or does not list `name`. Does no I/O.
[[nodiscard]] tl::expected<std::string, error> find_checksum(std::string_view text,
                                                             std::string_view name);

}  // namespace blixard

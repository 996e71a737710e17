// The sha256 or sha512 of a file, from what people have of it: the digits alone, a line of
// sha512sum, or the whole file of sums that stands beside an image (INTERNAL to `image add`). Pure.
//
//   e3b0...  debian.qcow2        sha256sum, sha512sum        SHA512 (debian.qcow2) = cf83...   BSD
//   SHA256   E3B0...  C:\d.img   PowerShell                  SHA2-512(debian.qcow2)= cf83...
//   OpenSSL
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::cli {

/// 32 or 64 bytes. `name`: the file's, where the text has several; empty: it has one. Errors:
/// errc::invalid_argument with what is wrong: none of such a length, another algorithm, not named.
[[nodiscard]] tl::expected<std::string, error> sum_in(std::string_view text, std::string_view name);

}  // namespace blixard::cli

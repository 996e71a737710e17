// File transfers with the caller's machine: image uploads and cluster backup downloads.
//
// Both send one chunk at a time, so a transfer buffers one chunk regardless of the file's size. The
// API never opens a file itself. Other commands with a file run as calls (call.hpp, http_file.hpp).
#pragma once

#include <cstdint>
#include <memory>

#include "runtime/api/routes.hpp"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct upload_plan {
  const route* matched_route = nullptr;
  parsed_request parsed;
  std::uint64_t bytes = 0;         // size of the body, read from client_end::received()
  bool waits_to_continue = false;  // `Expect: 100-continue`
};

/// Runs `image add` with the request body as the file. `node` and `client` must outlive the
/// exchange.
[[nodiscard]] std::unique_ptr<exchange> make_image_upload(upload_plan plan, client::port& node,
                                                          client_end& client);

/// Runs `cluster backup` into the response body. The response is chunked, and the final chunk is
/// omitted if the backup fails, so the client can detect truncation.
[[nodiscard]] std::unique_ptr<exchange> make_backup_download(client::port& node,
                                                             client_end& client);

}  // namespace blixard::api

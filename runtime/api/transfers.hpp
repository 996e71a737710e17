// Files of the caller's machine: an image on its way to the node, a backup on its way out.
//
// Both go piece by piece, one at a time, so a transfer holds one piece however large the file is.
// The API itself opens no file. Other commands with a file are calls (call.hpp, http_file.hpp).
#pragma once

#include <cstdint>
#include <memory>

#include "runtime/api/exchange.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct upload_plan {
  const route* by = nullptr;
  order wanted;
  std::uint64_t bytes = 0;         // of the body, which comes by client_end::received()
  bool waits_to_continue = false;  // `Expect: 100-continue`
};

/// `image add` of the request's body. `node` and `client` outlive it.
[[nodiscard]] std::unique_ptr<exchange> make_image_upload(upload_plan plan, client::port& node,
                                                          client_end& client);

/// `cluster backup` into the answer's body. That comes in chunks, and lacks the last one if the
/// backup breaks off: no client takes a part for the whole.
[[nodiscard]] std::unique_ptr<exchange> make_backup_download(client::port& node,
                                                             client_end& client);

}  // namespace blixard::api

// The certificate that browsers and curl are shown. That of a node names no host, and they insist
// on one. Whose client certificates count stays as it is for the node (net::tls_credentials).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

struct ssl_st;

namespace blixard::api {

/// All of it as PEM.
struct certificate_texts {
  std::string chain;  // empty: the node's own certificate is shown
  std::string key;
  std::string of_clients;  // authorities: a browser offers only the certificates that they signed

  friend bool operator==(const certificate_texts&, const certificate_texts&) = default;
};

class web_certificate {
 public:
  using read_fn = std::function<tl::expected<certificate_texts, error>()>;

  explicit web_certificate(read_fn read);
  ~web_certificate();
  web_certificate(const web_certificate&) = delete;
  web_certificate& operator=(const web_certificate&) = delete;

  /// Reads it again. After an error the one before stays in use.
  [[nodiscard]] tl::expected<void, error> renew();
  /// For tls_stream_options::prepare.
  void show_on(ssl_st* connection) const;

 private:
  struct parsed;
  const read_fn read_;
  certificate_texts texts_;
  std::unique_ptr<parsed> parsed_;
};

}  // namespace blixard::api

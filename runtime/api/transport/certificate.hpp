// The HTTPS server certificate. Browsers and curl require a host name, which a node certificate
// does not contain. Client certificates are still verified with the node's settings
// (net::tls_credentials).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

struct ssl_st;

namespace blixard::api {

/// The certificate files, as PEM.
struct certificate_texts {
  std::string chain;  // if empty, the node certificate is used
  std::string key;
  std::string client_cas;  // client CAs; a browser offers only certificates that they signed

  friend bool operator==(const certificate_texts&, const certificate_texts&) = default;
};

class web_certificate {
 public:
  using read_fn = std::function<tl::expected<certificate_texts, error>()>;

  explicit web_certificate(read_fn read);
  ~web_certificate();
  web_certificate(const web_certificate&) = delete;
  web_certificate& operator=(const web_certificate&) = delete;

  /// Reloads the files. On error, the previous certificate stays in use.
  [[nodiscard]] tl::expected<void, error> renew();
  /// Installs the certificate on a new connection. Call from tls_stream_options::prepare.
  void install_on(ssl_st* connection) const;

 private:
  struct parsed;
  const read_fn read_;
  certificate_texts texts_;
  std::unique_ptr<parsed> parsed_;
};

}  // namespace blixard::api

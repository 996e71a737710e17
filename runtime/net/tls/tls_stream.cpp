#include "runtime/net/tls/tls_stream.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "messages/check.hpp"
#include "messages/frame.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

// The overhead of one record, and the most that OpenSSL may buffer of a partial record.
constexpr std::size_t record_overhead_bytes = 256;
constexpr std::size_t half_record_bytes = tls_stream::record_max_bytes + 2 * record_overhead_bytes;
// Reading continues while this much space is left, in addition to a partial record.
constexpr std::size_t worth_reading_bytes = 16 * 1024;
// More buffered output than this means that the remote side triggers TLS replies (key updates)
// without reading them.
constexpr std::size_t held_max_bytes = 2 * tls_stream::sealed_max_bytes;
// Each key update costs a key derivation. A well-behaved peer never sends two in a row.
constexpr std::uint32_t key_updates_max = 32;
static_assert(byte_stream::read_min_bytes >= half_record_bytes + worth_reading_bytes);

constexpr const char* same_ca_hint =
    "all nodes and clients of a cluster need certificates from the same CA (--tls-ca)";

bool is_tls_record(std::byte first) {
  const auto type = std::to_integer<int>(first);  // change_cipher_spec to application_data
  return type >= 20 && type <= 23;
}

bool is_frame(std::byte first) { return first == std::byte{frame_magic & 0xff}; }

}  // namespace

void tls_scratch::make() {
  wire.resize(64 * 1024);
  plain.resize(tls_stream::record_max_bytes);
  sealed.reserve(tls_stream::sealed_max_bytes + 8 * record_overhead_bytes);
}

/// A position in a list of regions.
class tls_stream::cursor {
 public:
  explicit cursor(std::span<const iovec> regions) noexcept : regions_(regions) {
    for (const auto& r : regions) left_ += r.iov_len;
  }
  [[nodiscard]] std::size_t left() const noexcept { return left_; }
  /// Returns the rest of the current region. Empty only if no bytes are left.
  [[nodiscard]] std::span<std::byte> current() noexcept {
    while (!regions_.empty() && regions_.front().iov_len == at_) {
      regions_ = regions_.subspan(1);
      at_ = 0;
    }
    if (regions_.empty()) return {};
    const auto& r = regions_.front();
    return {static_cast<std::byte*>(r.iov_base) + at_, r.iov_len - at_};
  }
  void advance(std::size_t n) noexcept {
    at_ += n;
    left_ -= n;
  }

 private:
  std::span<const iovec> regions_;
  std::size_t at_ = 0;  // offset in the first region
  std::size_t left_ = 0;
};

// OpenSSL's view of the network: it reads from `incoming_` and writes to the scratch space.
struct tls_stream::memory_bio {
  static int read(BIO* bio, char* to, int n) {
    auto& in = static_cast<tls_stream*>(BIO_get_data(bio))->incoming_;
    BIO_clear_retry_flags(bio);
    if (in.empty()) {
      BIO_set_retry_read(bio);
      return -1;
    }
    const auto taken = std::min(in.size(), static_cast<std::size_t>(n));
    std::memcpy(to, in.data(), taken);
    in = in.subspan(taken);
    return static_cast<int>(taken);
  }
  static int write(BIO* bio, const char* from, int n) {
    auto& out = static_cast<tls_stream*>(BIO_get_data(bio))->scratch_->sealed;
    BIO_clear_retry_flags(bio);
    const auto* bytes = reinterpret_cast<const std::byte*>(from);
    out.insert(out.end(), bytes, bytes + n);
    return n;
  }
  static long ctrl(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

  static BIO* make(tls_stream& owner) {
    static BIO_METHOD* const method = [] {
      BIO_METHOD* m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "blixard memory");
      BIO_meth_set_read(m, read);
      BIO_meth_set_write(m, write);
      BIO_meth_set_ctrl(m, ctrl);
      return m;
    }();
    BIO* bio = BIO_new(method);
    CHECK(bio != nullptr);
    BIO_set_data(bio, &owner);
    BIO_set_init(bio, 1);
    return bio;
  }
};

tls_stream::tls_stream(unique_fd fd, const tls_stream_options& options, ssl_ctx_st* context,
                       tls_scratch& scratch, std::shared_ptr<tls_outcome> outcome)
    : fd_(std::move(fd)),
      options_(options),
      scratch_(&scratch),
      outcome_(std::move(outcome)),
      ssl_(SSL_new(context)) {
  CHECK(ssl_ != nullptr);
  auto* bio = memory_bio::make(*this);
  SSL_set_bio(ssl_, bio, bio);
  SSL_set_msg_callback_arg(ssl_, this);
  SSL_set_msg_callback(ssl_, [](int write, int, int type, const void* bytes, std::size_t size, SSL*,
                                void* self) {
    if (write == 0 && size > 0)
      static_cast<tls_stream*>(self)->count_key_update(type, *static_cast<const std::byte*>(bytes));
  });
  if (options_.prepare) options_.prepare(ssl_);
  if (options_.dials)
    SSL_set_connect_state(ssl_);
  else
    SSL_set_accept_state(ssl_);
}

// Limits consecutive key updates. Otherwise a peer that sends nothing else could keep the loop busy
// deriving keys indefinitely.
void tls_stream::count_key_update(int content_type, std::byte first) noexcept {
  if (!ready_ || content_type != SSL3_RT_HANDSHAKE) return;
  if (first != std::byte{SSL3_MT_KEY_UPDATE} || ++key_updates_ <= key_updates_max) return;
  refuse(tls_failure::protocol, "it keeps updating its TLS keys without sending data");
  incoming_ = {};
}

// Sends close_notify if that is possible without waiting. The remote side's framing detects any
// truncated frame.
tls_stream::~tls_stream() {
  if (!ending_ && held() == 0) (void)finish_writing();
  SSL_free(ssl_);
}

io_result tls_stream::result(io_status status, std::size_t bytes) const noexcept {
  return {.status = status, .bytes = bytes, .error = error_, .held = held()};
}

io_result tls_stream::read(std::span<const iovec> into) noexcept {
  if (outcome_->problem) return result(io_status::refused);
  cursor to{into};
  const auto capacity = to.left();
  auto status = io_status::would_block;
  // Decrypted data never exceeds the bytes received plus one partial record. Reading only this much
  // ensures that everything fits into `into`, so no data is left in OpenSSL without a readiness
  // event.
  while (to.left() >= half_record_bytes + worth_reading_bytes) {
    const auto wanted = std::min(scratch_->wire.size(), to.left() - half_record_bytes);
    const auto n = ::recv(fd_.get(), scratch_->wire.data(), wanted, 0);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) break;
    if (n <= 0) {
      error_ = n < 0 ? errno : 0;
      status = n < 0 ? io_status::failed : io_status::end;
      break;
    }
    incoming_ = std::span{scratch_->wire}.first(static_cast<std::size_t>(n));
    const auto before = to.left();
    decrypt_records(to);
    // Stop if the input produced no application data, so that it cannot monopolise the loop.
    if (outcome_->problem || static_cast<std::size_t>(n) < wanted || to.left() == before) break;
  }
  const bool pushed = send_sealed();  // handshake, alerts, key updates
  if (outcome_->problem) return result(io_status::refused);
  if (capacity > to.left()) return result(io_status::ok, capacity - to.left());
  if ((SSL_get_shutdown(ssl_) & SSL_RECEIVED_SHUTDOWN) != 0) return result(io_status::end);
  if (status != io_status::would_block) return end_of_stream();
  return result(pushed ? status : io_status::failed);
}

// Handles the end of the TCP stream without close_notify. `error_` holds the errno, if any.
io_result tls_stream::end_of_stream() {
  if (ready_) return result(error_ != 0 ? io_status::failed : io_status::cut);
  refuse(tls_failure::closed, "it closed the connection during the TLS handshake",
         options_.dials ? "check that the address belongs to a Blixard node that uses TLS" : "");
  return result(io_status::refused);
}

// Feeds `incoming_` to OpenSSL and writes the decrypted data to `to`.
void tls_stream::decrypt_records(cursor& to) {
  if (!received_any_) {
    received_any_ = true;
    if (!is_tls_record(incoming_.front())) return refuse_plaintext();
  }
  if (!ready_ && !step_handshake()) return;
  for (;;) {
    const auto region = to.current();
    CHECK(!region.empty());  // see read()
    ERR_clear_error();
    std::size_t n = 0;
    const int done = SSL_read_ex(ssl_, region.data(), region.size(), &n);
    if (done != 1) return handle_ssl_error(done);
    to.advance(n);
    key_updates_ = 0;
  }
}

// Advances the handshake with the available input. Returns true once it is complete and the remote
// identity is valid.
bool tls_stream::step_handshake() {
  ERR_clear_error();
  const int done = SSL_do_handshake(ssl_);
  if (done != 1) {
    handle_ssl_error(done);
    return false;
  }
  check_identity();
  ready_ = !outcome_->problem;
  return ready_;
}

void tls_stream::check_identity() {
  X509* certificate = SSL_get0_peer_certificate(ssl_);
  if (certificate == nullptr) {
    if (options_.dials) refuse(tls_failure::no_certificate, "it has no certificate");
    return;
  }
  auto identity = identity_of(certificate);
  outcome_->key = key_of(certificate);
  outcome_->certificate_ends = expiry_of(certificate);
  if (const auto* chain = SSL_get0_verified_chain(ssl_); sk_X509_num(chain) > 1)
    outcome_->authority = key_of(sk_X509_value(chain, 1)).substr(0, token::part_bytes);
  if (!identity)
    return refuse(tls_failure::wrong_identity, "its certificate does not name a node or a client",
                  "the certificate needs the subject alternative name URI:blixard://node/ID or "
                  "URI:blixard://client/NAME");
  if (options_.dials && identity->as != certified::role::node)
    return refuse(
        tls_failure::wrong_identity,
        "it presented the certificate of " + to_string(*identity) + ", not a node certificate",
        "check which address belongs to which node");
  if (options_.expected_node && identity->node != *options_.expected_node)
    return refuse(
        tls_failure::wrong_identity,
        "it presented the certificate of " + to_string(*identity) + ", but node " +
            to_string(*options_.expected_node) + " was expected",
        "check which address belongs to which node, and which certificate each node uses");
  outcome_->other = std::move(identity);
}

io_result tls_stream::write(std::span<const iovec> from) noexcept {
  if (outcome_->problem) return result(io_status::refused);
  if (!ready_ && !from.empty()) {
    // Starts the dialler's handshake; reads drive the remaining steps.
    if (!step_handshake()) {
      if (!send_sealed()) return result(io_status::failed);
      if (outcome_->problem) return result(io_status::refused);
      return result(held() > 0 ? io_status::would_block : io_status::needs_read);
    }
  }
  cursor left{from};
  const auto all = left.left();
  bool taken = send_sealed();
  bool sealed = true;
  while (taken && sealed && held() == 0 && left.left() > 0 && !outcome_->problem) {
    sealed = seal(left);
    taken = send_sealed();
  }
  if (!taken) read_final_alert();
  if (outcome_->problem) return result(io_status::refused);
  if (!taken) return result(io_status::failed);
  if (all > 0 && left.left() == all)
    return result(sealed ? io_status::would_block : io_status::needs_read);
  return result(io_status::ok, all - left.left());
}

// Encrypts up to sealed_max_bytes into records that are as full as possible. Returns false if a TLS
// control message is partly received and must be read first.
bool tls_stream::seal(cursor& from) {
  ERR_clear_error();
  for (std::size_t sealed = 0; sealed < sealed_max_bytes && from.left() > 0;) {
    cursor behind = from;
    std::span<const std::byte> record = behind.current();
    if (record.size() < record_max_bytes && record.size() < behind.left()) {
      std::size_t n = 0;  // bytes gathered so far
      while (n < record_max_bytes && behind.left() > 0) {
        const auto region = behind.current();
        const auto some = std::min(region.size(), record_max_bytes - n);
        std::memcpy(scratch_->plain.data() + n, region.data(), some);
        behind.advance(some);
        n += some;
      }
      record = std::span{scratch_->plain}.first(n);
    } else {
      record = record.first(std::min(record.size(), record_max_bytes));
      behind.advance(record.size());
    }
    if (++records_ > options_.records_per_key) {
      records_ = 1;
      SSL_key_update(ssl_, SSL_KEY_UPDATE_NOT_REQUESTED);
    }
    std::size_t n = 0;
    const int done = SSL_write_ex(ssl_, record.data(), record.size(), &n);
    if (done != 1) {
      handle_ssl_error(done);
      return false;
    }
    from = behind;
    sealed += record.size();
  }
  return true;
}

// Sends the encrypted output and buffers what the socket does not accept. Returns false if the
// socket has failed.
bool tls_stream::send_sealed() {
  auto& sealed = scratch_->sealed;
  if (!held_.empty()) {
    held_.resize(held_.size() + sealed.size());  // g++ 14 wrongly warns about insert() here
    std::ranges::copy_backward(sealed, held_.end());
    sealed.clear();
  }
  const std::span<const std::byte> all = held_.empty() ? sealed : held_;
  auto left = all.subspan(held_.empty() ? 0 : held_sent_);
  while (!left.empty()) {
    const auto n = ::send(fd_.get(), left.data(), left.size(), MSG_NOSIGNAL);
    if (n > 0) {
      left = left.subspan(static_cast<std::size_t>(n));
      continue;
    }
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno != EAGAIN && errno != EWOULDBLOCK) error_ = errno;
    break;
  }
  if (held_.empty()) {
    held_.assign(left.begin(), left.end());
    held_sent_ = 0;
  } else {
    held_sent_ = held_.size() - left.size();
  }
  sealed.clear();
  if (held() == 0) {
    held_ = {};
    held_sent_ = 0;
    if (ending_) ::shutdown(fd_.get(), SHUT_WR);
  } else if (held() > held_max_bytes && !outcome_->problem) {
    refuse(tls_failure::protocol, "it keeps triggering TLS replies without reading them");
  }
  return error_ == 0;
}

std::size_t tls_stream::finish_writing() noexcept {
  ending_ = true;
  ERR_clear_error();
  if (ready_ && !outcome_->problem) SSL_shutdown(ssl_);
  (void)send_sealed();
  ERR_clear_error();
  return error_ == 0 ? held() : 0;
}

// After a failed send, reads any alert that the remote side sent before closing.
void tls_stream::read_final_alert() {
  const auto n = ::recv(fd_.get(), scratch_->wire.data(), scratch_->wire.size(), 0);
  if (n <= 0) return;
  std::vector<std::byte> unread(static_cast<std::size_t>(n));
  const iovec region{unread.data(), unread.size()};
  cursor to{{&region, 1}};
  incoming_ = std::span{scratch_->wire}.first(static_cast<std::size_t>(n));
  if (!ready_ && !step_handshake()) return;
  while (to.left() > 0) {
    std::size_t got = 0;
    ERR_clear_error();
    const int done = SSL_read_ex(ssl_, to.current().data(), to.current().size(), &got);
    if (done != 1) return handle_ssl_error(done);
    to.advance(got);
  }
}

// ---------------------------------------------------------------- errors

void tls_stream::refuse(tls_failure what, std::string message, std::string hint) {
  if (!outcome_->problem)
    outcome_->problem = tls_problem{what, std::move(message), std::move(hint)};
}

// Handles input that is not TLS. A client that sends plain frames gets an explanation as a frame.
void tls_stream::refuse_plaintext() {
  if (!is_frame(incoming_.front()))
    return refuse(tls_failure::plaintext, "it uses neither TLS nor the Blixard protocol");
  if (!options_.dials)
    (void)::send(fd_.get(), options_.plain_answer.data(), options_.plain_answer.size(),
                 MSG_NOSIGNAL);
  refuse(
      tls_failure::plaintext, "it does not use TLS, but this side does",
      "set --tls-ca, --tls-cert and --tls-key on all nodes and clients of a cluster, or on none");
}

void tls_stream::handle_ssl_error(int result) {
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_ZERO_RETURN:
      return;
    default:
      break;
  }
  // Lower layers queue errors too; use the last error from the SSL layer.
  unsigned long code = 0;
  while (const auto next = ERR_get_error())
    if (ERR_GET_LIB(next) == ERR_LIB_SSL || code == 0) code = next;
  const int reason = ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0;
  if (reason == SSL_R_CERTIFICATE_VERIFY_FAILED)
    return report_verification_error(SSL_get_verify_result(ssl_));
  if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE)
    return refuse(tls_failure::no_certificate, "it has no certificate",
                  "clients need --tls-ca, --tls-cert and --tls-key");
  if (reason > SSL_AD_REASON_OFFSET) return report_alert(reason - SSL_AD_REASON_OFFSET);
  const char* description = ERR_reason_error_string(code);
  refuse(tls_failure::protocol, std::string("TLS 1.3 protocol error: ") +
                                    (description != nullptr ? description : "unknown"));
}

void tls_stream::report_verification_error(long code) {
  switch (code) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return refuse(tls_failure::expired, "its certificate has expired",
                    "renew the certificate (`blixard certs` creates certificates for testing), or "
                    "check the clocks of both hosts");
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return refuse(tls_failure::expired, "its certificate is not valid yet",
                    "check the clocks of both hosts");
    case X509_V_ERR_CERT_REJECTED:  // set by tls_credentials::trusting
      return refuse(tls_failure::untrusted,
                    "it is not a node of the cluster that issued this token",
                    "check the address, or ask an admin of that cluster for a new token");
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
      return refuse(tls_failure::untrusted, "its certificate is from a different CA", same_ca_hint);
    default:
      return refuse(
          tls_failure::untrusted,
          std::string("its certificate is not accepted: ") + X509_verify_cert_error_string(code),
          same_ca_hint);
  }
}

// Translates a TLS alert from the remote side.
void tls_stream::report_alert(int alert) {
  switch (alert) {
    case SSL_AD_CERTIFICATE_EXPIRED:
      return refuse(tls_failure::refused, "it rejected the local certificate as expired",
                    "renew the certificate in --tls-cert, or check the clocks of both hosts");
    case SSL_AD_UNKNOWN_CA:
    case SSL_AD_DECRYPT_ERROR:
      return refuse(tls_failure::refused,
                    "it rejected the local certificate because it is from a different CA",
                    same_ca_hint);
    case TLS13_AD_CERTIFICATE_REQUIRED:
      return refuse(tls_failure::refused, "it requires a client certificate",
                    "pass --tls-ca, --tls-cert and --tls-key");
    default: {
      const char* description = SSL_alert_desc_string_long(alert);
      return refuse(tls_failure::refused, std::string("it closed the TLS connection: ") +
                                              (description != nullptr ? description : "?"));
    }
  }
}

}  // namespace blixard::net

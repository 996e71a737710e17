#include "runtime/base/os/curl.hpp"

#include <curl/curl.h>
#include <dlfcn.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <memory>
#include <string_view>

#include "runtime/base/os/thread_watch.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard {
namespace {

struct curl_library {
  decltype(&curl_easy_init) init = nullptr;
  decltype(&curl_easy_cleanup) cleanup = nullptr;
  decltype(&curl_easy_setopt) set = nullptr;
  decltype(&curl_easy_perform) run = nullptr;
  decltype(&curl_easy_getinfo) get = nullptr;
  decltype(&curl_easy_strerror) error_text = nullptr;
  decltype(&curl_slist_append) append = nullptr;
  decltype(&curl_slist_free_all) free_list = nullptr;
};

std::optional<curl_library> load_curl() {
  void* const handle = ::dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
  if (handle == nullptr) return std::nullopt;
  const auto find = [handle]<class Function>(Function& to, const char* name) {
    to = reinterpret_cast<Function>(::dlsym(handle, name));
    return to != nullptr;
  };
  curl_library out;
  decltype(&curl_global_init) global_init = nullptr;
  const bool is_complete =
      find(global_init, "curl_global_init") && find(out.init, "curl_easy_init") &&
      find(out.cleanup, "curl_easy_cleanup") && find(out.set, "curl_easy_setopt") &&
      find(out.run, "curl_easy_perform") && find(out.get, "curl_easy_getinfo") &&
      find(out.error_text, "curl_easy_strerror") && find(out.append, "curl_slist_append") &&
      find(out.free_list, "curl_slist_free_all");
  if (!is_complete || global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) return std::nullopt;
  return out;
}

std::size_t append_response(char* data, std::size_t /*one*/, std::size_t size, void* to) {
  auto& body = *static_cast<std::string*>(to);
  if (body.size() + size > curl_response::body_max_bytes) return 0;
  body.append(data, size);
  return size;
}

std::size_t read_mail(char* to, std::size_t /*one*/, std::size_t size, void* from) {
  auto& rest = *static_cast<std::string_view*>(from);
  const auto taken = rest.copy(to, size);
  rest.remove_prefix(taken);
  return taken;
}

/// Follows a conversation with a mail server, because libcurl reports only the last status.
struct mail_dialogue {
  curl_response& out;
  std::string recipient = {};  // of the command that awaits its reply
  long refusal = 0;

  void on_sent(std::string_view line) {
    const auto end = line.find('>');
    constexpr std::string_view command = "RCPT TO:<";
    recipient = line.starts_with(command) ? line.substr(command.size(), end - command.size()) : "";
  }
  void on_reply(std::string_view line) {
    long status = 0;
    std::from_chars(line.data(), line.data() + line.size(), status);
    if (status < 400 || out.body.size() > 2000) return;
    refusal = status;
    out.body += (out.body.empty() ? "" : "; ") + (recipient.empty() ? "" : recipient + ": ") +
                std::string{line.substr(0, line.find_first_of("\r\n"))};
    if (!recipient.empty()) out.refused.emplace_back(std::exchange(recipient, {}), status);
  }
};

int follow_mail(CURL* /*handle*/, curl_infotype what, char* data, std::size_t size,
                void* dialogue) {
  if (what == CURLINFO_HEADER_OUT) static_cast<mail_dialogue*>(dialogue)->on_sent({data, size});
  if (what == CURLINFO_HEADER_IN) static_cast<mail_dialogue*>(dialogue)->on_reply({data, size});
  return 0;
}

template <class Set>
void set_mail_options(const curl_request& request, const Set& set) {
  constexpr auto allow_refused_recipients = static_cast<CURLoption>(290);  // renamed in curl 8.2
  const auto tls = request.user.empty() && request.ca.empty() ? request.tls : mail_tls::required;
  set(CURLOPT_USE_SSL, static_cast<long>(tls == mail_tls::required ? CURLUSESSL_ALL
                                         : tls == mail_tls::off    ? CURLUSESSL_NONE
                                                                   : CURLUSESSL_TRY));
  if (tls == mail_tls::unverified) {
    set(CURLOPT_SSL_VERIFYPEER, 0L);
    set(CURLOPT_SSL_VERIFYHOST, 0L);
  }
  set(CURLOPT_MAIL_FROM, request.mail_from.c_str());
  set(allow_refused_recipients, 1L);
  set(CURLOPT_UPLOAD, 1L);
  set(CURLOPT_READFUNCTION, read_mail);
  set(CURLOPT_VERBOSE, 1L);
  set(CURLOPT_DEBUGFUNCTION, follow_mail);
}

int should_abort(void* stop, curl_off_t /*a*/, curl_off_t /*b*/, curl_off_t /*c*/,
                 curl_off_t /*d*/) {
  thread_watch::progress();
  return static_cast<const std::atomic<bool>*>(stop)->load() ? 1 : 0;
}

}  // namespace

tl::expected<curl_response, error> perform(const curl_request& request,
                                           const std::atomic<bool>& stop) {
  static const auto curl = load_curl();
  if (!curl)
    return tl::unexpected(
        make_error(errc::unavailable, "libcurl.so.4 is not installed on this host"));
  const std::unique_ptr<CURL, decltype(curl->cleanup)> handle{curl->init(), curl->cleanup};
  if (!handle)
    return tl::unexpected(make_error(errc::unavailable, "libcurl cannot start a request"));
  const auto set = [&](CURLoption option, auto value) { curl->set(handle.get(), option, value); };
  const bool is_mail = request.url.starts_with("smtp");
  std::unique_ptr<curl_slist, decltype(curl->free_list)> list{nullptr, curl->free_list};
  for (const auto& line : is_mail ? request.mail_to : request.headers)
    list.reset(curl->append(list.release(), line.c_str()));
  curl_response out;
  std::array<char, CURL_ERROR_SIZE> message{};
  std::string ca = request.ca;
  curl_blob trusted{ca.data(), ca.size(), CURL_BLOB_NOCOPY};
  std::string_view mail = request.body ? *request.body : std::string_view{};
  set(CURLOPT_URL, request.url.c_str());
  set(CURLOPT_PROTOCOLS_STR, "http,https,smtp,smtps");
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_USERAGENT, "Blixard");
  set(CURLOPT_TIMEOUT_MS, static_cast<long>(request.timeout_ms));
  set(CURLOPT_ERRORBUFFER, message.data());
  set(CURLOPT_WRITEFUNCTION, append_response);
  set(CURLOPT_WRITEDATA, &out.body);
  set(CURLOPT_NOPROGRESS, 0L);
  set(CURLOPT_XFERINFOFUNCTION, should_abort);
  set(CURLOPT_XFERINFODATA, &stop);
  if (!ca.empty()) {
    set(CURLOPT_CAINFO_BLOB, &trusted);
    set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
  }
  if (!request.user.empty()) {
    set(CURLOPT_USERNAME, request.user.c_str());
    set(CURLOPT_PASSWORD, request.password.c_str());
  }
  mail_dialogue dialogue{out};
  if (is_mail) {
    set_mail_options(request, set);
    set(CURLOPT_MAIL_RCPT, list.get());
    set(CURLOPT_READDATA, &mail);
    set(CURLOPT_DEBUGDATA, &dialogue);
  } else {
    set(CURLOPT_HTTPHEADER, list.get());
    if (request.body) {
      set(CURLOPT_POSTFIELDSIZE, static_cast<long>(request.body->size()));
      set(CURLOPT_POSTFIELDS, request.body->c_str());
    }
  }
  const auto code = curl->run(handle.get());
  if (code != CURLE_OK && dialogue.refusal == 0) {
    const bool is_untrusted =
        code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE;
    return tl::unexpected(
        make_error(is_untrusted ? errc::unauthenticated : errc::unavailable,
                   printable(message[0] != 0 ? message.data() : curl->error_text(code))));
  }
  curl->get(handle.get(), CURLINFO_RESPONSE_CODE, &out.status);
  if (is_mail) out.status = code == CURLE_OK ? 250 : dialogue.refusal;
  return out;
}

}  // namespace blixard

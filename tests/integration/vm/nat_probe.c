// Runs in the guests of nat_test.py.
//
//   probe LINK FRAME...   sends Ethernet frames, given in hex, past the guest's routing
//   probe PORT            echoes UDP datagrams in the background
#include <linux/if_packet.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static unsigned char buffer[65536];

static int echo(int port) {
  struct sockaddr_in address = {AF_INET, htons(port)};
  socklen_t size = sizeof address;
  const int s = socket(AF_INET, SOCK_DGRAM, 0);
  if (bind(s, (struct sockaddr*)&address, size) != 0 || daemon(0, 0) != 0) return 1;
  for (;;) {
    const ssize_t n = recvfrom(s, buffer, sizeof buffer, 0, (struct sockaddr*)&address, &size);
    if (n >= 0) sendto(s, buffer, n, 0, (struct sockaddr*)&address, size);
  }
}

int main(int argc, char** argv) {
  if (argc == 2) return echo(atoi(argv[1]));
  const struct sockaddr_ll link = {AF_PACKET, 0, if_nametoindex(argv[1])};
  const int s = socket(AF_PACKET, SOCK_RAW, 0);
  for (int i = 2; i < argc; ++i) {
    ssize_t n = 0;
    while (sscanf(argv[i] + 2 * n, "%2hhx", buffer + n) == 1) ++n;
    if (sendto(s, buffer, n, 0, (const struct sockaddr*)&link, sizeof link) != n) return 1;
  }
  return 0;
}

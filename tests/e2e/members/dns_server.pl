#!/usr/bin/perl
# dns_server.pl ZONE [ADDRESS] - a DNS server for tests, by default on 127.0.0.1. It reads
# ZONE for each query. A line is "NAME A 127.0.0.1", "NAME SRV PORT TARGET" or "NAME FAIL".
use strict;
use warnings;
use IO::Socket::INET;

my %types = (A => 1, SRV => 33);
my $socket = IO::Socket::INET->new(LocalAddr => ($ARGV[1] // '127.0.0.1') . ':53', Proto => 'udp')
    or die "dns_server: $!\n";

srand 1; # the order of the records varies, in the same way in each run
while (my $client = $socket->recv(my $query, 512)) {
    my ($question) = substr($query, 12) =~ /^(.*?\0.{4})/s;
    my $name = join '.', unpack('(C/a)*', substr($question, 0, -5));
    my $wanted = unpack('n', substr($question, -4));
    my ($code, @answers) = (3); # the name does not exist

    open my $zone, '<', $ARGV[0] or die "dns_server: $ARGV[0]: $!\n";
    for (<$zone>) {
        my ($owner, $type, @data) = split;
        next if $owner ne $name;
        $code = $type eq 'FAIL' ? 2 : 0;
        next if ($types{$type} // 0) != $wanted;
        my $data = $type eq 'A' ? inet_aton($data[0])
            : pack('n3 (C/a)*', 0, 0, $data[0], split(/\./, $data[1]), '');
        # The name is a pointer to that of the question.
        splice @answers, rand(@answers + 1), 0, pack('n3 N n/a', 0xc00c, $wanted, 1, 0, $data);
    }
    $socket->send(pack('a2 n5', $query, 0x8180 | $code, 1, scalar @answers, 0, 0)
        . $question . join('', @answers), 0, $client);
}

#!/usr/bin/perl
# relay.pl MS DIR PORT:TARGET... - a distant network on 127.0.0.1. It passes each connection
# to PORT on to TARGET, with a round trip of MS; opening a connection takes one too.
# DIR/PORT.to and DIR/PORT.from get the most KiB that one connection had under way.
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);

my ($round_trip_ms, $dir, @routes) = @ARGV;
my $delay = $round_trip_ms / 2000;
my $readers = IO::Select->new;
my (%routes, %ways, %peaks); # a way is one direction of a connection
$SIG{PIPE} = 'IGNORE';

for (@routes) {
    my ($port, $target) = split /:/;
    my $listener = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$port", Listen => 64, ReuseAddr => 1)
        or die "relay: port $port: $!\n";
    $routes{$listener} = [$port, $target];
    $readers->add($listener);
}

sub now { return clock_gettime(CLOCK_MONOTONIC) }

sub accept_on {
    my ($listener) = @_;
    my ($port, $target) = @{$routes{$listener}};
    my $client = $listener->accept or return;
    my $server = IO::Socket::INET->new("127.0.0.1:$target") or return;
    my %new = (opens => now() + 2 * $delay, bytes => 0);

    $_->blocking(0) for $client, $server;
    $ways{$client} = {%new, to => $server, queue => [], name => "$port.to"};
    $ways{$server} = {%new, to => $client, queue => [], name => "$port.from"};
    $readers->add($client, $server);
}

# Empty data stands for the end of the connection.
sub receive {
    my ($socket) = @_;
    my $way = $ways{$socket};
    my $data = '';

    sysread($socket, $data, 1 << 20) or $readers->remove($socket);
    push @{$way->{queue}}, [(now() > $way->{opens} ? now() : $way->{opens}) + $delay, $data];
    $way->{bytes} += length $data;
    return if $way->{bytes} <= ($peaks{$way->{name}} // 0);
    $peaks{$way->{name}} = $way->{bytes};
    open my $file, '>', "$dir/$way->{name}" or die "relay: $dir: $!\n";
    print $file $way->{bytes} >> 10;
}

sub deliver {
    my ($key) = @_;
    my $way = $ways{$key};

    while (my $next = $way->{queue}[0]) {
        return if $next->[0] > now();
        if ($next->[1] eq '') {
            shutdown $way->{to}, 1;
            return delete $ways{$key};
        }
        my $n = syswrite($way->{to}, $next->[1]) // ($!{EAGAIN} ? 0 : length $next->[1]);
        $way->{bytes} -= length substr($next->[1], 0, $n, '');
        return if $next->[1] ne '';
        shift @{$way->{queue}};
    }
}

for (;;) {
    $routes{$_} ? accept_on($_) : receive($_) for $readers->can_read(0.005);
    deliver($_) for keys %ways;
}

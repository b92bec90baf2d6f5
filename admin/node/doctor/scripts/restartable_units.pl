# Usage: perl restartable_units.pl CONFIGURATION UNIT...
# Prints the units that needrestart would restart, or would select in its dialogue. Its configuration is a Perl
# program, which root also runs after each use of apt.
my ($configuration, @units) = @ARGV;
our %nrconf = (restart => 'i');
-r $configuration or die "$configuration: $!\n";
do $configuration;
die $@ if $@;
exit if $nrconf{restart} eq 'l';

for my $unit (@units) {
    next if grep { $unit =~ $_ } @{$nrconf{blacklist_rc}};
    # needrestart 3.6 takes any one of the overrides that match.
    my @choices = map { $nrconf{override_rc}{$_} } grep { $unit =~ $_ } keys %{$nrconf{override_rc}};
    @choices = (!$nrconf{defno}) unless @choices;
    print "$unit\n" if grep { $_ } @choices;
}

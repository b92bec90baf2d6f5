# Usage: perl restartable_units.pl CONFIGURATION UNIT...
# Prints the units that needrestart would restart, or would select in its dialogue. Its configuration is a Perl
# program, which root also runs after each use of apt.
my ($configuration, @units) = @ARGV;
our %nrconf = (restart => 'i');
-r $configuration or die "$configuration: $!\n";
do $configuration;
die $@ if $@;
exit if $nrconf{restart} eq 'l';

sub is_restartable {
    my ($name) = @_;
    return 0 if grep { $name =~ $_ } @{$nrconf{blacklist_rc}};
    # needrestart 3.6 takes any one of the overrides that match.
    my @choices = map { $nrconf{override_rc}{$_} } grep { $name =~ $_ } keys %{$nrconf{override_rc}};
    @choices = (!$nrconf{defno}) unless @choices;
    return scalar grep { $_ } @choices;
}

for my $unit (@units) {
    # If a process has left its unit's cgroup, needrestart 3.6 uses the name of the init script instead.
    my $init_script = $unit =~ s/\.service$//r;
    print "$unit\n" if is_restartable($unit) || is_restartable($init_script);
}

using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests how the image reads the scripts of ZooKeeper's configuration directory.</summary>
public sealed class ImageScriptTests : IDisposable
{
    private const string Open = "-Dzookeeper.skipACL=yes";
    private readonly TemporaryConfiguration _image = new(Repository.Read("packaging/image/zoo.cfg"));

    public void Dispose() => _image.Dispose();

    [Theory]
    [InlineData($"JVMFLAGS={Open}; export JVMFLAGS")]
    [InlineData($"#!/bin/sh\r\nset -euo pipefail\r\nulimit -n 9\r\nexport A=1 JVMFLAGS='{Open}' # it's on\r\n")]
    [InlineData($"A={Open}\nSERVER_JVMFLAGS=\"$SERVER_JVMFLAGS ${{A}}\"\nSERVER_JVMFLAGS+=' -Xmx1g'")]
    [InlineData("JVMFLAGS=-Dzookeeper.skipACL=${MISSING:-yes}")]
    [InlineData("JVMFLAGS=-Dzookeeper.skipACL=${ANSWER:-no}")]
    [InlineData($"JVMFLAGS={Open}\nSERVER_JVMFLAGS=-Dzookeeper.skipACL=no")]
    [InlineData($"JVMFLAGS=\"-Xloggc:$(date +%F) -Dzookeeper.log.dir=`pwd`/$LOGS \\\n {Open}\"")]
    [InlineData($"export JAVA_TOOL_OPTIONS={Open}")]
    [InlineData($"set -a; _JAVA_OPTIONS={Open}")]
    [InlineData($"JAVA_OPTS={Open} JVMFLAGS=$JAVA_OPTS")]
    [InlineData($"JVMFLAGS=\"$JVMFLAGS {Open}\"", "if true; then JVMFLAGS=-Xmx1g; fi")]
    [InlineData("JVMFLAGS=$A", $"A={Open}")]
    [InlineData($"export JAVA_HOME=$(dirname $(dirname /a/b/c))\nJVMFLAGS={Open}")]
    [InlineData($"A=\"$(cd \"$(dirname \"${{BASH_SOURCE[0]}}\")\" && pwd)\"\nJVMFLAGS={Open}")]
    [InlineData($"A=$(($(free | awk '/)/ {{print $2}}') / 2))\nJVMFLAGS=\"-Xmx${{A}}k {Open}\"")]
    [InlineData($"A=${{A:-$(which java)}} B=${{A%/bin}}\nJVMFLAGS={Open}")]
    [InlineData($"JVMFLAGS={Open}", ". $ZOOCFGDIR/site")]
    public void Plain_assignments_for_the_server_apply(string script, string earlier = "")
    {
        var c = Load(script, earlier);

        Assert.True(c.Replica.SkipAcl);
        Assert.Contains(c.Warnings, w => w.What == "every client may read and change every node");
    }

    [Theory]
    [InlineData($"CLIENT_JVMFLAGS={Open}")]
    [InlineData($"if true; then export CLIENT_JVMFLAGS=\"$CLIENT_JVMFLAGS {Open}\"; fi")]
    [InlineData($"if true; then JVMFLAGS=-Dzookeeper.log.dir=/logs; fi\n# JVMFLAGS=\"{Open}\"")]
    [InlineData($"REPAIR={Open}")]
    [InlineData($"JVMFLAGS={Open}\nJVMFLAGS=-Xmx1g")]
    [InlineData($"JVMFLAGS={Open}\nunset JVMFLAGS")]
    [InlineData($"JVMFLAGS=\"{Open} -Dzookeeper.skipACL=$MISSING\"")]
    [InlineData($"A=1;# JVMFLAGS={Open}")]
    [InlineData($"echo JVMFLAGS={Open}")]
    [InlineData($"HELP='\nJVMFLAGS={Open}\n'")]
    [InlineData($"export A={Open} JVMFLAGS=$A")]
    [InlineData("JVMFLAGS=", $"JVMFLAGS={Open}")]
    public void Properties_that_do_not_reach_the_server_are_ignored(string script, string earlier = "") =>
        Assert.False(Load(script, earlier).Replica.SkipAcl);

    [Theory]
    [InlineData(3, $"A='\n'\nif [ -n \"$REPAIR\" ]; then\nJVMFLAGS={Open}\nfi")]
    [InlineData(1, $"false &&\nJVMFLAGS={Open}")]
    [InlineData(1, $"A=1 || JVMFLAGS={Open}")]
    [InlineData(1, $"repair() {{\nJVMFLAGS={Open}\n}}")]
    [InlineData(1, $"echo <<END\nJVMFLAGS={Open}\nEND")]
    [InlineData(1, $"return\nJVMFLAGS={Open}")]
    [InlineData(2, $"JVMFLAGS={Open}\n. other.sh")]
    [InlineData(1, $"JVMFLAGS={Open} echo")]
    [InlineData(1, $"JVMFLAGS=${{REPAIR:+{Open}}}")]
    [InlineData(1, $"JVMFLAGS=$(false && echo {Open})")]
    [InlineData(1, $"JVMFLAGS=\"{Open} $(cat flags)\"")]
    [InlineData(1, $"JVMFLAGS=\"\n# {Open}\n\"")]
    [InlineData(1, $"JVMFLAGS=\"{Open}")]
    [InlineData(1, $"JAVA_TOOL_OPTIONS={Open}")]
    [InlineData(1, "KAFKA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true")]
    [InlineData(1, "JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=`cat hidden`")]
    [InlineData(1, "JVMFLAGS=-Djava.security.auth.login.config=$ZOOBINDIR/hidden")]
    [InlineData(1, "true && JVMFLAGS=", $"JVMFLAGS={Open}")]
    [InlineData(1, "JVMFLAGS=-Dzookeeper.skipACL=$A", "A=yes; true && A=no")]
    [InlineData(1, "JVMFLAGS=-Dzookeeper.skipACL=${A:-yes}", "read A < file")]
    [InlineData(1, "JVMFLAGS=\"-Dzookeeper.skipACL='yes'\"")]
    [InlineData(1, $"JVMFLAGS=\"'{Open}'\"")]
    [InlineData(2, $"A=$(cat $(pwd)/flags)\nJVMFLAGS=\"{Open} $A\"")]
    [InlineData(1, $"A=$(echo # )\nJVMFLAGS={Open}\n)")]
    [InlineData(1, "B=${A:=no}\nJVMFLAGS=-Dzookeeper.skipACL=${A:-yes}")]
    public void Script_with_doubtful_properties_is_refused(int line, string script, string earlier = "")
    {
        var problems = Assert.Throws<ConfigurationException>(() => Load(script, earlier)).Problems;

        var error = Assert.Single(problems, p => p.IsError);
        Assert.EndsWith($"java.env:{line}", error.Where, StringComparison.Ordinal);
        Assert.StartsWith("move the server's properties to zoo.cfg", error.Remedy, StringComparison.Ordinal);
        Assert.DoesNotContain("hidden", string.Join('\n', problems), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("#", 1024 * 1024 + 1, "1048576 bytes")]
    [InlineData("A=a$A$A\n", 64, "131072 characters")]
    [InlineData("A+=a\n", 10_000, "16777216")]
    public void Oversized_script_is_refused(string part, int count, string limit) => Assert.Contains(
        limit,
        Assert.Throws<ConfigurationException>(() => Load(string.Concat(Enumerable.Repeat(part, count)))).Message,
        StringComparison.Ordinal);

    [Fact]
    public void Script_does_not_remove_the_authentication_of_the_environment()
    {
        var c = Load(
            "JVMFLAGS=-Xmx1g", flags: "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest");

        Assert.Equal(["digest"], c.Replica.RequiredSchemes);
        Assert.Contains(c.Warnings, w => w.What == "the properties of the environment variable still apply");
    }

    [Theory]
    [InlineData("server.realm")]
    [InlineData("server.principal")]
    [InlineData("sasl.client.username")]
    [InlineData("sasl.clientconfig")]
    [InlineData("client.secure")]
    [InlineData("clientCnxnSocket")]
    [InlineData("request.timeout")]
    public void Property_of_clients_only_causes_a_warning(string key)
    {
        Assert.Contains(Load(string.Empty, flags: $"-Dzookeeper.{key}=a").Warnings, w => w.Key == $"zookeeper.{key}");
        Assert.Contains(Load($"JVMFLAGS=-Dzookeeper.{key}=a").Warnings, w => w.Key == $"zookeeper.{key}");
    }

    [Theory]
    [InlineData(". $ZOOCFGDIR/site", "JVMFLAGS=-Dzookeeper.skipACL=${A:-yes}", "A=no")]
    [InlineData(". $ZOOCFGDIR/site", "JVMFLAGS=-Dzookeeper.enforce.auth.enabled=$A", "A=true")]
    [InlineData(". $ZOOCFGDIR/site", $"JVMFLAGS={Open}", ". $ZOOCFGDIR/site")]
    [InlineData("eval $(cat site)", "JVMFLAGS=-Dzookeeper.skipACL=${A:-yes}", "")]
    [InlineData($"JVMFLAGS={Open}", ". $ZOOCFGDIR/site", "JVMFLAGS=-Xmx1g")]
    [InlineData($"JVMFLAGS={Open}", ". $(pwd)/site", "")]
    [InlineData("", "true && source \"${ZOOCFGDIR}/site\"", "JVMFLAGS=-Dzookeeper.enforce.auth.enabled=true")]
    public void Properties_that_depend_on_a_loaded_file_are_refused(string earlier, string script, string site) =>
        Assert.Contains(
            Assert.Throws<ConfigurationException>(() => Load(script, earlier, site: site)).Problems,
            p => p.IsError && p.What.Contains("needs a shell", StringComparison.Ordinal));

    [Theory]
    [InlineData("enforce.auth.enabled=true")]
    [InlineData("sessionRequireClientSASLAuth=true")]
    [InlineData("sslQuorum=true")]
    [InlineData("secureClientPort=2281")]
    public void Overwritten_protection_is_refused(string property) => Assert.Contains(
        Assert.Throws<ConfigurationException>(() => Load("JVMFLAGS=", $"JVMFLAGS=-Dzookeeper.{property}")).Problems,
        p => p is { IsError: true, What: "protects the server, but does not reach its final flags" });

    [Fact]
    public void Overwritten_protection_is_accepted_if_it_changes_nothing()
    {
        const string Closed = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";
        Assert.Equal(["digest"], Load("JVMFLAGS=", $"JVMFLAGS='{Closed}'", Closed).Replica.RequiredSchemes);
        Assert.Empty(Load("JVMFLAGS=", "JVMFLAGS=-Dzookeeper.enforce.auth.enabled=false").Replica.RequiredSchemes);
    }

    private ServerConfiguration Load(string script, string earlier = "", string flags = "", string site = "")
    {
        using var mounted = new TemporaryConfiguration(script, "java.env");
        File.WriteAllText(Path.Combine(mounted.Directory, "zookeeper-env.sh"), earlier);
        File.WriteAllText(Path.Combine(mounted.Directory, "site"), site);
        return ServerConfigurationLoader.Load(new ConfigurationSources
        {
            File = _image.File,
            Settings = [$"dataDir={_image.Directory}"],
            Environment = new Dictionary<string, string>
            {
                ["ZOO_CONF_DIR"] = mounted.Directory, ["JVMFLAGS"] = flags, ["ANSWER"] = "yes",
            },
        });
    }
}

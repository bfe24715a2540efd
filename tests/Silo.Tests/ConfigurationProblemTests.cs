using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests that a configuration problem names the key, the line, the value, the valid values and the remedy.</summary>
public sealed class ConfigurationProblemTests
{
    [Theory]
    [InlineData("tickTime=soon", "tickTime = 'soon': must be an integer from 10 to 3600000 ms; correct the number, or remove the line to use the default")]
    [InlineData("clientPort=65536", "clientPort = '65536': must be an integer from 1 to 65535 (a TCP port); correct the number, or remove the line to use the default")]
    [InlineData("skipACL=maybe", "skipACL = 'maybe': must be true, yes, false or no; write one of these words")]
    [InlineData("electionAlg=1", "electionAlg = '1': algorithm 1 (FastLeaderElection over UDP) is not supported; use 0, 2 or 3; 3 is the default")]
    [InlineData("clusterId=a b", "clusterId = 'a b': must have 1 to 64 printable ASCII characters without spaces; use a short name such as orders-prod")]
    [InlineData("peerType=voter", "peerType = 'voter': must be participant, observer or witness; write one of these words, or remove the line")]
    [InlineData("clustering=consul", "clustering = 'consul': must be static, postgres or redis; write one of these words, or remove the line to use static")]
    [InlineData("clustering=redis", "clustering = 'redis': needs clustering.connectionString; set it to host:6379")]
    [InlineData("heartbeatInterval=1500", "heartbeatInterval = '1500': a heartbeat every 1500 ms is too long for the sync timeout of 2000 ms: one lost heartbeat would exceed it; make the sync timeout (syncTimeout, or syncLimit × tickTime) at least twice the heartbeat interval")]
    [InlineData("transactions.lockWait=20000", "transactions.lockWait = '20000': a participant would wait 20000 ms for locks, longer than the coordinator waits for its vote, 10000 ms; set transactions.lockWait to at most transactions.voteTimeout")]
    [InlineData("transactions.maxResendInterval=100", "transactions.maxResendInterval = '100': the longest interval, 100 ms, is below the first, 500 ms; set transactions.maxResendInterval to at least transactions.resendInterval")]
    [InlineData("transactions.retention=4000", "transactions.retention = '4000': the retention of 4000 ms must be more than twice the call timeout, 2000 ms, so that no message arrives after the transaction is forgotten; raise transactions.retention or lower transactions.callTimeout")]
    [InlineData("initTimeout=300", "initTimeout = '300': a heartbeat every 250 ms is too long for the init timeout of 300 ms: one lost heartbeat would exceed it; make the init timeout (initTimeout, or initLimit × tickTime) at least twice the heartbeat interval")]
    [InlineData("electionFinalizeWait=900", "electionFinalizeWait = '900': 900 ms is above fastleader.minNotificationInterval, 200 ms; use a smaller value")]
    [InlineData("minSessionTimeout=70000", "minSessionTimeout = '70000': the smallest session timeout, 70000 ms, is above the largest, 60000 ms (defaults: 2 and 20 ticks); set minSessionTimeout below maxSessionTimeout")]
    [InlineData("dataDir=/etc/passwd", "dataDir = '/etc/passwd': is a file, not a directory; set the path of a directory")]
    [InlineData("id=-1", "id = '-1': must be an integer from 0 to 65535; use one of 1, 2, 3")]
    [InlineData("id=4", "id = '4': there is no line server.4; use one of 1, 2, 3, or add the line")]
    [InlineData(
        "weight.1=-1",
        "weight.1 = '-1': must be an integer from 0 to 2147483647; correct the weight, or remove the line to use 1")]
    [InlineData("weight.7=1", "weight.7 = '1': there is no line server.7; remove the line, or add the server")]
    [InlineData("group.1=1:9", "group.1 = '1:9': '9' is not the id of a listed server; write group.N=id:id:… with ids that have a server line")]
    [InlineData("server.x=h:1:2", "server.x = 'h:1:2': 'x' is not a number from 0 to 65535; write server.N with such a number")]
    [InlineData("secretFile=/no/such/file", "secretFile = '/no/such/file': the file cannot be read: Could not find file '/no/such/file'.; set the path of a readable file with at least 16 bytes")]
    [InlineData("peerType=participant,observer", "peerType = 'participant,observer': must be participant, observer or witness; write one of these words, or remove the line")]
    [InlineData("clustering=static,redis", "clustering = 'static,redis': must be static, postgres or redis; write one of these words, or remove the line to use static")]
    [InlineData("secureClientPort=12", "secureClientPort = '12': port 12 is also listen.gatewayPort of this server; use a different port for each")]
    [InlineData("enforceQuota=1", "enforceQuota = '1': must be true, yes, false or no; write one of these words")]
    [InlineData("audit.enable=on", "audit.enable = 'on': must be true, yes, false or no; write one of these words")]
    [InlineData("ssl.clientAuth=always", "ssl.clientAuth = 'always': must be none, want or need; write one of these words, or remove the line to use need")]
    [InlineData("ssl.clientAuth=none,want", "ssl.clientAuth = 'none,want': must be none, want or need; write one of these words, or remove the line to use need")]
    [InlineData("ssl.clientAuth=1", "ssl.clientAuth = '1': must be none, want or need; write one of these words, or remove the line to use need")]
    [InlineData("X509AuthenticationProvider.superUser=admin", "X509AuthenticationProvider.superUser = 'admin': is not a valid subject: RFC 2253, most specific part first, types in capitals, no spaces between parts; write, for example, CN=admin,O=Beans,C=DE")]
    [InlineData("X509AuthenticationProvider.superUser=CN=admin, O=Beans", "X509AuthenticationProvider.superUser = 'CN=admin, O=Beans': is not a valid subject: RFC 2253, most specific part first, types in capitals, no spaces between parts; write, for example, CN=admin,O=Beans,C=DE")]
    [InlineData("sslQuorum=true", null)]
    [InlineData("dynamicConfigFile=/no/such/file", null)]
    public void Invalid_value_is_an_error_with_key_line_value_and_remedy(string line, string? expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(line + "\n");
        var errors = temporaryConfiguration.Errors();
        Assert.NotEmpty(errors);
        Assert.All(errors, e => Assert.False(string.IsNullOrWhiteSpace(e.What) || string.IsNullOrWhiteSpace(e.Remedy)));
        if (expected is not null)
        {
            Assert.Contains($"{temporaryConfiguration.File}:6: {expected}", errors.Select(e => e.ToString()));
        }
    }

    [Theory]
    [InlineData("server.1=localhost:2888", "server.1")]
    [InlineData("server.1=localhost:2888:2888", "server.1")]
    [InlineData("server.1=localhost:2888:3888;2888", "server.1")]
    [InlineData("server.one=a:2888:3888", "server.one")]
    [InlineData("server.one=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888", "server.one")]
    [InlineData("server.1=a:2888\nserver.2=b:2888:3888\nserver.3=c:2888:3888", "server.1")]
    [InlineData("server.1=a:2888:3888\nserver.2=b:2888\nserver.3=c:2888:3888\nweight.2=2\ngroup.1=1:2:3", "server.2")]
    [InlineData("server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\ngroup.1=1:2:4", "group.1")]
    public void One_mistake_in_the_server_lines_gives_one_error_and_no_warning_about_the_ensemble(string lines, string key)
    {
        using var configuration = new TemporaryConfiguration($"dataDir=data\nid=1\n{lines}\n");
        var problems = ServerConfigurationLoader.Examine(new ConfigurationSources { File = configuration.File }).Problems;
        Assert.Equal([key], problems.Where(p => p.IsError || p.Key == "server.N").Select(p => p.Key));
    }

    [Fact]
    public void All_configuration_errors_are_reported_together()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("tickTime=x\nsnapCount=y\nskipACL=z\n");
        Assert.Equal(["skipACL", "snapCount", "tickTime"], temporaryConfiguration.Errors().Select(e => e.Key).Order(StringComparer.Ordinal));
    }

    [Fact]
    public void Error_in_JSON_file_names_its_line()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("{\n  // with a comment\n  \"GrainKeeper\": {\n    \"dataDir\": \"/data\",\n    \"admin\": {\n      \"serverPort\": \"x\"\n    },\n    \"id\": 1\n  }\n}", "server.json");
        Assert.StartsWith($"{temporaryConfiguration.File}:6: admin:serverPort = 'x': must be", Assert.Single(temporaryConfiguration.Errors()).ToString(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("tikTime=2000", "tikTime: unknown key, ignored; did you mean tickTime?")]
    [InlineData("snapcounts=2000", "snapcounts: unknown key, ignored; did you mean snapCount?")]
    [InlineData("somethingElse=1", "somethingElse: unknown key, ignored; see docs/use/configuration.md for the known keys")]
    [InlineData("preAllocSize=65536", "preAllocSize: without effect: log files have a fixed size; set log.segmentBytes and snapCount")]
    [InlineData(
        "sessionRequireClientSASLAuth=true",
        "sessionRequireClientSASLAuth = 'true': without sasl.jaasFile, only the administrator is served; "
        + "set sasl.jaasFile")]
    [InlineData("sessionRequireClientSASLAuth=1", "sessionRequireClientSASLAuth = '1': is treated as false; write true or false")]
    [InlineData("admin.snapshot.enabled=maybe", "admin.snapshot.enabled = 'maybe': is treated as true; write true or false")]
    [InlineData("requireClientAuthScheme=sasl", "requireClientAuthScheme: without effect: no client is rejected, as in ZooKeeper; to reject unauthenticated clients, set sessionRequireClientSASLAuth=true")]
    [InlineData("superUser.1=admin", "superUser.1 = 'admin': has no effect without sasl.jaasFile; set sasl.jaasFile, or remove the line")]
    [InlineData("enforce.auth.schemes=digest", "enforce.auth.schemes = 'digest': has no effect without enforce.auth.enabled=true; set enforce.auth.enabled=true, or remove the line")]
    [InlineData("authProvider.sasl=x", "authProvider.sasl: without effect: the schemes are world, ip, digest, x509 and sasl; use one of these")]
    [InlineData("authProvider.27=x", "authProvider.27: without effect: the schemes are world, ip, digest, x509 and sasl; use one of these")]
    [InlineData("sasl.something=x", "sasl.something: not supported by this version; remove the line after you have checked that you do not need this protection or provider")]
    [InlineData("DigestAuthenticationProvider.digestAlg=SHA256", "DigestAuthenticationProvider.digestAlg: without effect: digests use SHA-1; create ACLs and superDigest again with SHA-1")]
    [InlineData("forceSync=no", "forceSync: without effect: transactions are always flushed before they are acknowledged; no action needed")]
    [InlineData("autopurge.snapRetainCount=1", "autopurge.snapRetainCount = '1': raised to 3, the minimum; set 3 or more")]
    [InlineData("autopurge.purgeInterval=24", "autopurge.purgeInterval = '24': ignored: old snapshots and logs are deleted after each snapshot; no action needed")]
    [InlineData("skipACL=true", "skipACL = 'true': has no effect, because ZooKeeper accepts only 'yes': ACLs are enforced; remove the line, or write skipACL=yes to disable all ACL checks")]
    [InlineData("skipACL=YES", "skipACL = 'YES': has no effect, because ZooKeeper accepts only 'yes': ACLs are enforced; remove the line, or write skipACL=yes to disable all ACL checks")]
    [InlineData("peerType=observer", "peerType = 'observer': differs from the role in server.1, which applies; set the role in the line server.1 on every server")]
    [InlineData("clustering.connectionString=secret-host:1", "clustering.connectionString: has no effect with clustering=static; remove the line or set clustering=postgres or redis")]
    [InlineData("secureClientPortAddress=10.0.0.1", "secureClientPortAddress = '10.0.0.1': has no effect without secureClientPort; set secureClientPort, or remove the line")]
    [InlineData("ssl.keyStore.location=/etc/server.pem", "ssl.keyStore.location = '/etc/server.pem': has no effect without secureClientPort; set secureClientPort, or remove the line")]
    [InlineData("ssl.trustStore.password=hidden", "ssl.trustStore.password: has no effect without secureClientPort; set secureClientPort, or remove the line")]
    [InlineData("ssl.clientAuth=need", "ssl.clientAuth = 'need': has no effect without secureClientPort; set secureClientPort, or remove the line")]
    public void Setting_without_effect_causes_a_warning(string line, string expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(line + "\n");
        var warnings = temporaryConfiguration.Load().Warnings;
        Assert.All(warnings, w => Assert.False(w.IsError));
        Assert.Contains($"{temporaryConfiguration.File}:6: {expected}", warnings.Select(w => w.ToString()));
    }

    [Theory]
    [InlineData("secret=tooshort-hidden")]
    [InlineData("DigestAuthenticationProvider.superDigest=hidden")]
    [InlineData("ssl.quorum.keyStore.password=hidden")]
    [InlineData("ssl.keyStore.password=hidden\nssl.trustStore.password=hidden")]
    [InlineData("clustering=postgres\nclustering.connectionString=Nonsense=hidden")]
    [InlineData("clustring.connectionString=Password=hidden;${NOTHING}")]
    public void Errors_never_contain_secret_values(string lines)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(lines + "\nsnapCount=x\n");
        var thrown = Assert.Throws<ConfigurationException>(() => temporaryConfiguration.Load());
        Assert.DoesNotContain("hidden", thrown.Message + string.Concat(thrown.Problems), StringComparison.Ordinal);
    }

    [Fact]
    public void Long_invalid_value_is_shortened_and_sanitized_in_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"tickTime={new string('\u001b', 10_000)}\n");
        Assert.True(Assert.Single(temporaryConfiguration.Errors()).ToString().Length < 400);
        Assert.DoesNotContain("\u001b", temporaryConfiguration.Errors()[0].ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Missing_or_malformed_configuration_file_is_named_in_error()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("{ nonsense", "server.json");
        Assert.Contains(temporaryConfiguration.Errors(), e => e.Key == "config" && e.Where == temporaryConfiguration.File + ":1" && e.What.Contains("not valid JSON", StringComparison.Ordinal));
        var missing = new ConfigurationSources { File = Path.Combine(temporaryConfiguration.Directory, "none.cfg") };
        Assert.Contains(
            Assert.Throws<ConfigurationException>(() => ServerConfigurationLoader.Load(missing)).Problems,
            p => p.IsError && p.Key == "config" && p.What.Contains("cannot be read", StringComparison.Ordinal));
    }

    [Fact]
    public void Command_line_setting_without_value_is_an_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        Assert.Equal("command line: --set = 'tickTime': does not have the form key=value; write, for example, --set tickTime=2000", Assert.Single(temporaryConfiguration.Errors(["tickTime"])).ToString());
    }

    [Fact]
    public void Missing_data_directory_and_server_id_are_errors()
    {
        using var temporaryConfiguration = new TemporaryConfiguration(TemporaryConfiguration.Servers);
        Assert.Equal(
            ["dataDir: no data directory is configured; set dataDir=/var/lib/grainkeeper or another persistent directory",
             "id: the id of this server is missing: one of 1, 2, 3 is required; use --id N, or write N to the file myid in dataDir"],
            temporaryConfiguration.Errors().Select(e => e.ToString()));
    }
}

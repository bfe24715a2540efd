using System.Text;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the Kerberos settings of a JAAS file. Errors are reported at startup, not when the first client connects.</summary>
public sealed class KerberosTests
{
    private const string Module = "com.sun.security.auth.module.Krb5LoginModule required";
    private const string Principal = "zookeeper/host.example.com@EXAMPLE.COM";

    [Theory]
    [InlineData(Principal)]
    [InlineData("zookeeper/host.example.com")]
    public void Kerberos_principal_without_realm_is_completed_from_keytab(string principal)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\nkerberos.removeHostFromPrincipal=true\n");
        var configuration = Load(temporaryConfiguration, $"{Module} useKeyTab=true keyTab=\"KEYTAB\" principal=\"{principal}\"; {Module} user_bob=\"secret\"");

        Assert.Equal(new KerberosSettings(Principal, Path.Combine(temporaryConfiguration.Directory, "keytab"), RemovesHost: true, RemovesRealm: false), configuration.Clients.Sasl!.Kerberos);
        Assert.Equal((true, 0), (configuration.Replica.Sasl, configuration.Clients.Sasl.Users.Count));
        Assert.Single(configuration.Warnings, w => w.What == "users with passwords are ignored when Kerberos is configured, as in ZooKeeper");
    }

    [Theory]
    [InlineData("principal=\"zookeeper/host.example.com@EXAMPLE.COM\"", "the keytab '' cannot be read: ")]
    [InlineData("keyTab=\"KEYTAB\"", "the server has no principal")]
    [InlineData("keyTab=\"KEYTAB\" principal=\"zookeeper/other@EXAMPLE.COM\"", "the keytab KEYTAB has no key for zookeeper/other@EXAMPLE.COM, only for kafka@EXAMPLE.COM, zookeeper/host.example.com@EXAMPLE.COM")]
    [InlineData("keyTab=\"KEYTAB.cut\" principal=\"zookeeper/host.example.com@EXAMPLE.COM\"", "the keytab 'KEYTAB.cut' cannot be read: it is truncated or damaged")]
    [InlineData("keyTab=\"jaas.conf\" principal=\"zookeeper/host.example.com@EXAMPLE.COM\"", "the keytab 'jaas.conf' cannot be read: ")]
    public void Kerberos_without_usable_principal_and_keytab_is_a_configuration_error(string options, string what)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        var error = Assert.Single(Assert.Throws<ConfigurationException>(() => Load(temporaryConfiguration, $"{Module} {options}")).Problems, p => p.IsError);

        Assert.Equal(Path.Combine(temporaryConfiguration.Directory, "jaas.conf") + ":2", error.Where);
        Assert.StartsWith(what.Replace("KEYTAB", Path.Combine(temporaryConfiguration.Directory, "keytab"), StringComparison.Ordinal), error.What, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("kafka/broker1@EXAMPLE.COM", false, false, "kafka/broker1@EXAMPLE.COM")]
    [InlineData("kafka/broker1@EXAMPLE.COM", true, false, "kafka@EXAMPLE.COM")]
    [InlineData("kafka/broker1@EXAMPLE.COM", false, true, "kafka/broker1")]
    [InlineData("kafka/broker1@EXAMPLE.COM", true, true, "kafka")]
    [InlineData("kafka/broker1@ELSEWHERE.COM", true, true, "kafka/broker1@ELSEWHERE.COM")]
    [InlineData("kafka@ANOTHER.EXAMPLE.COM", true, true, "kafka@ANOTHER.EXAMPLE.COM")]
    public void Kerberos_names_lose_host_and_realm_only_as_configured_and_in_own_realm(string principal, bool host, bool realm, string name) =>
        Assert.Equal(name, new KerberosSettings(Principal, "keytab", host, realm).NameOf(principal));

    [Fact]
    public void JAAS_file_of_the_manual_selects_its_principal_and_keytab()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        var printed = Repository.Read("docs/use/security.md").Split("Server {")
            .Single(block => block.Contains(Module, StringComparison.Ordinal)).Split(';')[0];

        var configuration = Load(temporaryConfiguration, printed
            .Replace("/etc/grainkeeper/zookeeper.keytab", "KEYTAB", StringComparison.Ordinal)
            .Replace("zk1.example.com", "host.example.com", StringComparison.Ordinal));

        Assert.Equal(
            new KerberosSettings(Principal, Path.Combine(temporaryConfiguration.Directory, "keytab"), false, false),
            configuration.Clients.Sasl!.Kerberos);
    }

    private static ServerConfiguration Load(TemporaryConfiguration temporaryConfiguration, string modules)
    {
        var (jaas, keytab) = (Path.Combine(temporaryConfiguration.Directory, "jaas.conf"), Path.Combine(temporaryConfiguration.Directory, "keytab"));
        byte[] keys = [5, 2, .. Key("kafka", "EXAMPLE.COM"), .. new IndependentJuteWriter().Int(-3).ToArray(), 0, 0, 0, .. Key("zookeeper/host.example.com", "EXAMPLE.COM")];
        File.WriteAllBytes(keytab, keys);
        File.WriteAllBytes(keytab + ".cut", keys[..^3]);
        File.WriteAllText(jaas, $"Server {{\n{modules.Replace("KEYTAB", keytab, StringComparison.Ordinal)};\n}};");
        return temporaryConfiguration.Load(environment: new Dictionary<string, string> { ["DIR"] = temporaryConfiguration.Directory });
    }

    private static byte[] Key(string name, string realm)
    {
        var parts = name.Split('/');
        byte[] entry = [0, (byte)parts.Length, .. parts.Prepend(realm).SelectMany(p => (byte[])[0, (byte)p.Length, .. Encoding.ASCII.GetBytes(p)]), .. new byte[20]];
        return [.. new IndependentJuteWriter().Int(entry.Length).ToArray(), .. entry];
    }
}

using System.Text;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the JAAS file of ZooKeeper servers, and the related keys.</summary>
public sealed class SaslTests
{
    private const string Module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    private const string Good = $$"""
        /* who may come */
        Server {
            {{Module}}
                user_super="adminsecret"
                user_bob="secret";
        };
        Other { {{Module}} user_eve="secret"; };
        """;

    [Theory]
    [InlineData("sasl.jaasFile")]
    [InlineData("java.security.auth.login.config")]
    public void Users_of_JAAS_section_can_authenticate(string key)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"{key}=${{DIR}}/jaas.conf\n");
        var configuration = Load(temporaryConfiguration, Good);

        Assert.True(configuration.Replica.Sasl);
        Assert.Equal(["bob", "super"], ProvenBy(configuration, ("bob", "secret"), ("super", "adminsecret"), ("bob", "Secret"), ("eve", "secret"), ("super", "secret")));
        Assert.DoesNotContain("sasl", string.Join('\n', configuration.Warnings), StringComparison.OrdinalIgnoreCase);
    }

    [Fact]
    public void Users_of_the_manuals_JAAS_file_can_authenticate()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        var printed = Repository.Read("docs/use/security.md").Split("\n\n")
            .Single(block => block.Contains("DigestLoginModule", StringComparison.Ordinal));

        var configuration = Load(temporaryConfiguration, printed);

        Assert.Equal(
            ["kafka", "super"],
            ProvenBy(configuration, ("kafka", "another"), ("super", "a-password"), ("kafka", "a-password")));
    }

    [Fact]
    public void JAAS_section_and_super_user_password_are_configurable()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\nzookeeper.sasl.serverconfig=Other\n");
        Assert.Equal(["eve"], ProvenBy(Load(temporaryConfiguration, Good), ("eve", "secret"), ("bob", "secret")));

        using var super = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\nzookeeper.SASLAuthenticationProvider.superPassword=x#1\n");
        Assert.Equal(["super"], ProvenBy(Load(super, Good), ("super", "x#1"), ("super", "adminsecret")));
    }

    [Theory]
    [InlineData("user_bob=secret", "secret")]
    [InlineData("user_bob='sec ret'", "sec ret")]
    [InlineData("\"user_bob\" = \"a\\\"b\\\\c\\td\\101 // }; {\"", "a\"b\\c\tdA // }; {")]
    [InlineData("debug=true // user_bob=\"old\"\n /* user_bob=\"older\"\n */ user_bob=\"grüße\"", "grüße")]
    [InlineData("user_bob=\"old\" user_bob=\"new\"", "new")]
    [InlineData("user_bob=\"$1\"", "$1")]
    public void JAAS_passwords_are_parsed_like_in_Java(string options, string password)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");

        Assert.Equal(["bob"], ProvenBy(Load(temporaryConfiguration, $"\uFEFFServer {{\r\n{Module} {options};\r\n}};"), ("bob", password)));
    }

    [Theory]
    [InlineData("Server {\n M required\n user_bob=\"hidden\"\n};", 4, "an option, or a semicolon after the last one, is missing here, or before this line")]
    [InlineData("Server {\n M required\n user_bob=\"hidden;\n};", 3, "a quotation mark is not closed in this line")]
    [InlineData("Server {\n M required\n user_bob \"hidden\";\n};", 3, "'=' after the name of an option is missing here, or before this line")]
    [InlineData("Server {\n M required\n user_bob=;\n};", 3, "the value of an option is missing here, or before this line")]
    [InlineData("Server {\n M user_bob=\"hidden\";\n};", 2, "the class of a login module must be followed by required, requisite, sufficient or optional")]
    [InlineData("Server {\n M required user_bob=\"hidden\";\n}", 3, "the file ends where ';' after a section is expected")]
    [InlineData("Server {\n M required user_bob=\"hidden\";\n};\nServer {};", 4, "this section is defined twice")]
    [InlineData("Server {\n M required user_=\"hidden\";\n};", 2, "a user name must have 1 to 1024 bytes")]
    [InlineData("Server {\n M required user_bob=\"${hidden}\";\n};", 2, "the value refers to a Java system property, which does not exist in this server")]
    [InlineData("Server {\n /* M required user_bob=\"hidden\";\n};", 2, "a comment that starts here is not closed")]
    [InlineData("# hidden\nServer {};", 1, "'{' after the name of a section is missing here, or before this line")]
    public void Malformed_JAAS_file_is_reported_with_line_and_without_passwords(string text, int line, string what)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        var error = Assert.Single(Assert.Throws<ConfigurationException>(() => Load(temporaryConfiguration, text)).Problems, p => p.IsError);

        Assert.StartsWith($"{temporaryConfiguration.Directory}/jaas.conf:{line}: sasl.jaasFile: {what}; ", error.ToString(), StringComparison.Ordinal);
        Assert.DoesNotContain("hidden", error.ToString(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("Client {};", "the file has no section Server, so clients cannot authenticate by SASL", false)]
    [InlineData("Server {};", "the file defines no user, so clients cannot authenticate by SASL", true)]
    [InlineData("Server { M required user_bob=\"1\" user_bob=\"2\"; };", "the user bob is defined twice; this line applies", true)]
    public void Missing_or_duplicate_JAAS_users_cause_a_warning(string text, string what, bool offered)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        var configuration = Load(temporaryConfiguration, text);

        Assert.Single(configuration.Warnings, w => w.What == what);
        Assert.Equal(offered, configuration.Replica.Sasl);
    }

    [Fact]
    public void JAAS_file_readable_by_others_is_a_warning_and_missing_file_an_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("sasl.jaasFile=${DIR}/jaas.conf\n");
        Assert.Single(Load(temporaryConfiguration, Good, UnixFileMode.UserRead | UnixFileMode.OtherRead).Warnings, w => w.What == "the file can be read by other users of this machine");
        File.Delete(Path.Combine(temporaryConfiguration.Directory, "jaas.conf"));
        Assert.Single(temporaryConfiguration.Errors(environment: Environment(temporaryConfiguration)), e => e.Key == "sasl.jaasFile" && e.What.StartsWith("the file cannot be read", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("sessionRequireClientSASLAuth=true", "sasl")]
    [InlineData("enforce.auth.enabled=true\nenforce.auth.schemes=sasl, digest,kerberos", "sasl digest")]
    [InlineData("enforce.auth.enabled=false\nenforce.auth.schemes=sasl", "")]
    [InlineData("requireClientAuthScheme=sasl", "")]
    public void Required_authentication_schemes_are_read_from_settings(string lines, string schemes)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"sasl.jaasFile=${{DIR}}/jaas.conf\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n{lines}\n");
        var configuration = Load(temporaryConfiguration, Good);

        Assert.Equal(schemes, string.Join(' ', configuration.Replica.RequiredSchemes));
        Assert.DoesNotContain(configuration.Warnings, w => w.Key.StartsWith("authProvider", StringComparison.Ordinal));
    }

    private static ServerConfiguration Load(TemporaryConfiguration temporaryConfiguration, string jaas, UnixFileMode mode = UnixFileMode.UserRead | UnixFileMode.UserWrite)
    {
        var path = Path.Combine(temporaryConfiguration.Directory, "jaas.conf");
        File.WriteAllText(path, jaas);
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(path, mode);
        }

        return temporaryConfiguration.Load(environment: Environment(temporaryConfiguration));
    }

    private static Dictionary<string, string> Environment(TemporaryConfiguration temporaryConfiguration) => new() { ["DIR"] = temporaryConfiguration.Directory };

    private static IEnumerable<string> ProvenBy(ServerConfiguration configuration, params (string User, string Password)[] tries)
    {
        var proven = new List<string>();
        foreach (var (user, password) in tries)
        {
            var exchange = new DigestMd5Exchange(configuration.Clients.Sasl!.Users, "n0nce");
            var challenge = exchange.Answer([]).Token!.Value;
            if (exchange.Answer(DigestMd5Client.Respond(challenge.Span, user, password)).Name is { } name)
            {
                proven.Add(name);
            }
        }

        return proven.Order(StringComparer.Ordinal);
    }
}

using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests common notations of values, and common file encodings of editors.</summary>
public sealed class SettingValueParserTests
{
    private static readonly Dictionary<string, string> Home = new() { ["HOME"] = "/home/ann", ["DISK"] = "/mnt/fast" };

    public static TheoryData<string, Func<string, byte[]>> Savings => new()
    {
        { "with a byte order mark", t => [0xEF, 0xBB, 0xBF, .. Encoding.UTF8.GetBytes(t)] },
        { "with the line ends of Windows", t => Encoding.UTF8.GetBytes(t.Replace("\n", "\r\n", StringComparison.Ordinal)) },
        { "with the line ends of an old Mac", t => Encoding.UTF8.GetBytes(t.Replace('\n', '\r')) },
        { "without a line end at its end", t => Encoding.UTF8.GetBytes(t.TrimEnd('\n')) },
        { "in marked UTF-16", t => [0xFF, 0xFE, .. Encoding.Unicode.GetBytes(t)] },
        { "in marked UTF-16, the other way round", t => [0xFE, 0xFF, .. Encoding.BigEndianUnicode.GetBytes(t)] },
    };

    [Theory]
    [MemberData(nameof(Savings))]
    public void Configuration_files_are_read_in_any_common_encoding_and_line_ending(string how, Func<string, byte[]> save)
    {
        Assert.NotEmpty(how);
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        const string Text = "# größer\ndataDir=/größe\nid=2\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nclientPort=x\n";
        File.WriteAllBytes(temporaryConfiguration.File, save(Text));
        Assert.Equal($"{temporaryConfiguration.File}:7", Assert.Single(temporaryConfiguration.Errors()).Where);
        var configuration = temporaryConfiguration.Load(["clientPort=2181"]);
        Assert.Equal(("/größe", 2, 3), (configuration.DataDirectory, configuration.Self.Value, configuration.Servers.Count));

        var json = Path.Combine(temporaryConfiguration.Directory, "server.json");
        File.WriteAllBytes(json, save("{ // größer\n\"GrainKeeper\": {\n\"dataDir\": \"/größe\",\n\"clientPort\": \"x\"\n} }\n"));
        var thrown = Assert.Throws<ConfigurationException>(() => ServerConfigurationLoader.Load(new ConfigurationSources { File = json }));
        Assert.Equal($"{json}:4", Assert.Single(thrown.Problems, p => p.IsError).Where);
        Assert.Equal("/größe", ServerConfigurationLoader.Load(new ConfigurationSources { File = json, Settings = ["clientPort=1"] }).DataDirectory);

        var myid = Path.Combine(temporaryConfiguration.Directory, "myid");
        File.WriteAllBytes(myid, save("3\n"));
        Assert.Equal(3, temporaryConfiguration.Load(["id=", "clientPort=2181", "dataDir=" + temporaryConfiguration.Directory]).Self.Value);
    }

    [Theory]
    [InlineData(@"C:\data\keeper", true)]
    [InlineData(@"..\users", true)]
    [InlineData(@"\\\\host\\share\keeper", true)]
    [InlineData(@"C\:\\data\\J\u00f6rg\ M", false)]
    [InlineData("C:/data/keeper", false)]
    public void Path_that_loses_a_backslash_gets_a_warning(string path, bool isLost)
    {
        using var file = new TemporaryConfiguration($"dataDir={path}\n");
        Assert.Equal(isLost, file.Load().Warnings.Any(w => w is { Key: "dataDir", Remedy: @"write / or \\" }));
    }

    [Fact]
    public void Certificate_is_found_after_long_leading_text()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using var made = new CertificateRequest("CN=server", key, HashAlgorithmName.SHA256).CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        var path = Path.Combine(temporaryConfiguration.Directory, "authority.pem");
        File.WriteAllText(path, string.Concat(Enumerable.Repeat("        00:c3:9a:5f\n", 500)) + made.ExportCertificatePem());
        Assert.Equal(made.Thumbprint, Assert.Single(CertificateFileLoader.LoadAuthorities(path, password: null)).Thumbprint);
    }

    [Theory]
    [MemberData(nameof(Savings))]
    public void Certificate_files_are_read_in_any_common_encoding_and_line_ending(string how, Func<string, byte[]> save)
    {
        Assert.NotEmpty(how);
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using var made = new CertificateRequest("CN=server", key, HashAlgorithmName.SHA256).CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        var path = Path.Combine(temporaryConfiguration.Directory, "server.pem");
        File.WriteAllBytes(path, save($"{key.ExportPkcs8PrivateKeyPem()}\n{made.ExportCertificatePem()}\n"));
        using var own = CertificateFileLoader.LoadWithChain(path, password: null).Certificate;
        Assert.Equal((made.Thumbprint, true), (own.Thumbprint, own.HasPrivateKey));
        Assert.Equal(made.Thumbprint, Assert.Single(CertificateFileLoader.LoadAuthorities(path, password: null)).Thumbprint);
    }

    [Theory]
    [InlineData("1 # the first")]
    [InlineData("\"1\"")]
    [InlineData("1\nserver one")]
    public void Server_id_is_read_from_first_line_of_myid(string text)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("id=\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "myid"), text);
        Assert.Equal(1, temporaryConfiguration.Load(["dataDir=" + temporaryConfiguration.Directory]).Self.Value);
    }

    [Fact]
    public void Secret_file_ignores_byte_order_mark_and_line_ending()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=2181\n");
        var path = Path.Combine(temporaryConfiguration.Directory, "secret");
        File.WriteAllBytes(path, [0xEF, 0xBB, 0xBF, .. "0123456789abcdef\r"u8]);
        var configuration = temporaryConfiguration.Load(["secretFile=" + path]);
        Assert.Equal("0123456789abcdef"u8, configuration.Secret.Span);
        Assert.Contains(configuration.Warnings, w => w.What == "starts with a byte order mark, which is ignored");
    }

    [Fact]
    public void Non_UTF_8_text_is_an_error_only_in_relevant_lines()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        File.WriteAllBytes(temporaryConfiguration.File, Encoding.Latin1.GetBytes("# Größe\nid=1\ndataDir=/größe\nserver.1=a:1:2\n"));
        Assert.Equal(
            $"{temporaryConfiguration.File}:3: dataDir: the line has characters that are not UTF-8: the file may be in ISO 8859-1 or Windows-1252; save the file as UTF-8", Assert.Single(temporaryConfiguration.Errors()).ToString());
        File.WriteAllBytes(temporaryConfiguration.File, Encoding.Latin1.GetBytes("# Größe\nid=1\ndataDir=/data\nserver.1=a:1:2\n"));
        Assert.Equal("/data", temporaryConfiguration.Load().DataDirectory);
        File.WriteAllBytes(temporaryConfiguration.File, Encoding.Unicode.GetBytes("dataDir=/data\n"));
        Assert.Contains(temporaryConfiguration.Errors(), e => e.ToString() == $"{temporaryConfiguration.File}: config: the file cannot be parsed: it is in UTF-16 without a byte order mark; save it as UTF-8");
    }

    [Fact]
    public void Malformed_JSON_is_reported_with_its_line()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("{\n  \"GrainKeeper\": {\n    \"dataDir\": \"/data\"\n    \"id\": 1\n  }\n}", "server.json");
        var error = temporaryConfiguration.Errors()[0].ToString();
        Assert.StartsWith($"{temporaryConfiguration.File}:4: config: it is not valid JSON: ", error, StringComparison.Ordinal);
        Assert.DoesNotContain("LineNumber", error, StringComparison.Ordinal);
        File.WriteAllText(temporaryConfiguration.File, """{ "GrainKeeper": { "id": 1, "ID": 2 } }""");
        Assert.Contains(temporaryConfiguration.Errors(), e => e.Key == "config" && e.What.Contains("duplicate", StringComparison.OrdinalIgnoreCase));
    }

    [Fact]
    public void Error_for_a_JSON_value_without_quotation_marks_does_not_show_later_secrets()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("{\n  \"GrainKeeper\": {\n    \"ssl.clientAuth\": need,\n    \"secret\": \"hidden\"\n  }\n}", "server.json");
        Assert.Equal(
            $"{temporaryConfiguration.File}:3: config: it is not valid JSON: a text value needs quotation marks.; correct the file at this line or before it",
            temporaryConfiguration.Errors()[0].ToString());
    }

    [Theory]
    [InlineData("{ broken")]
    [InlineData("[1, 2]")]
    [InlineData("""{ "a": 1, "A": 2 }""")]
    [InlineData("""{ "Logging": { "LogLevel": { "Default": "None" } }, "ConnectionStrings": {} }""")]
    [InlineData("""{ "GrainKeeper": { "Servers": "a:3888", "ClusterId": "theirs", "Credentials": ["digest:a:b"] } }""")]
    public void Appsettings_of_another_program_are_ignored(string text)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=2181\nsecret=0123456789abcdef\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "appsettings.json"), text);
        var configuration = ServerConfigurationLoader.Load(new ConfigurationSources { File = temporaryConfiguration.File, AppSettingsDirectory = temporaryConfiguration.Directory });
        Assert.Equal("grainkeeper", configuration.ClusterId);
        Assert.Empty(configuration.Warnings);
    }

    [Fact]
    public void Malformed_appsettings_with_GrainKeeper_section_are_an_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "appsettings.json"), "{\n\"GrainKeeper\": { \"maxTrees\": 1, }, }, }");
        var thrown = Assert.Throws<ConfigurationException>(() => ServerConfigurationLoader.Load(new ConfigurationSources { File = temporaryConfiguration.File, AppSettingsDirectory = temporaryConfiguration.Directory }));
        Assert.EndsWith("appsettings.json:2", Assert.Single(thrown.Problems, p => p.IsError).Where, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/data   # on the fast disk", "/data")]
    [InlineData("/data\t#fast", "/data")]
    [InlineData("/data ; fast", "/data")]
    [InlineData("/data // fast", "/data")]
    [InlineData("/data#1", "/data#1")]
    [InlineData("/my data/a", "/my data/a")]
    [InlineData("\"/data\"", "/data")]
    [InlineData("'/my data' # fast", "/my data")]
    [InlineData("“/data”", "/data")]
    [InlineData("/data/O'Brien", "/data/O'Brien")]
    [InlineData("~", "/home/ann")]
    [InlineData("~/data", "/home/ann/data")]
    [InlineData("\"~/data\"", "/home/ann/data")]
    [InlineData("${HOME}/data", "/home/ann/data")]
    [InlineData("$HOME/data", "/home/ann/data")]
    [InlineData("${DISK}/${HOME}", "/mnt/fast/home/ann")]
    [InlineData("/data/a$b", "/data/a$b")]
    [InlineData("file:///data/a", "/data/a")]
    [InlineData("\uFEFF/data\u200B", "/data")]
    public void Path_values_support_comments_quotes_home_directory_and_variables(string written, string expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"dataLogDir={written}\n");
        Assert.Equal(expected, temporaryConfiguration.Load(environment: Home).LogDirectory);
    }

    [Theory]
    [InlineData("${NOWHERE}/data", "the environment has no variable NOWHERE; set NOWHERE for the server, or write its value")]
    [InlineData("$NOWHERE/data", "the environment has no variable NOWHERE; set NOWHERE for the server, or write its value")]
    [InlineData("~bob/data", "refers to the home directory of another user, which is not supported; write the full path")]
    [InlineData("\"/data", "has an unmatched quotation mark; write only the path")]
    public void Path_with_unknown_variable_foreign_home_or_open_quote_is_an_error(string written, string expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"dataLogDir={written}\n");
        Assert.Equal($"{temporaryConfiguration.File}:6: dataLogDir = '{written}': {expected}", Assert.Single(temporaryConfiguration.Errors(environment: Home)).ToString());
    }

    [Theory]
    [InlineData("data   # on the fast disk")]
    [InlineData("\"data\"")]
    public void Existing_directory_with_comment_or_quotes_in_its_name_is_used_as_written(string written)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var there = Path.Combine(temporaryConfiguration.Directory, written);
        Directory.CreateDirectory(there);
        File.AppendAllText(temporaryConfiguration.File, $"dataLogDir={there}\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal(there, configuration.LogDirectory);
        if (written.Contains('#', StringComparison.Ordinal))
        {
            Assert.Contains(configuration.Warnings, w => w.Key == "dataLogDir" && w.Remedy == "rename the directory, and write only the full path");
        }
    }

    [Fact]
    public void Comments_quotes_and_variables_are_resolved_in_other_settings()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("server.4=${PEER}:11:12 # the fourth\ntickTime=2500 # ms\nclientPort=\"${PORT}\"\nskipACL='no'\n4lw.commands.whitelist=\"stat\" # for the balancer\n");
        var configuration = temporaryConfiguration.Load(environment: new Dictionary<string, string> { ["PEER"] = "d.example", ["PORT"] = "2181" });
        Assert.Equal(
            ("d.example", 2500, 2181, false, "srvr stat"),
            (configuration.Servers[3].Host, configuration.Replica.TickTime, configuration.Clients.ClientPort, configuration.Replica.SkipAcl, string.Join(' ', configuration.Clients.FourLetterWords.Order())));
    }

    [Fact]
    public void Secret_value_is_used_verbatim_with_warning()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=\"0123456789 #abcdef\"\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal("\"0123456789 #abcdef\""u8, configuration.Secret.Span);
        Assert.Contains(configuration.Warnings, w => w.ToString() == $"{temporaryConfiguration.File}:6: secret: the text after # is part of the value; write comments on separate lines");
    }

    [Fact]
    public void Command_line_paths_keep_hash_characters_and_expand_home_directory()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        Assert.Equal("/my #1/data", temporaryConfiguration.Load(["dataLogDir=/my #1/data"]).LogDirectory);
        Assert.Equal("/home/ann/data", temporaryConfiguration.Load(["dataLogDir=~/data"], Home).LogDirectory);
    }

    [Fact]
    public void Dynamic_configuration_file_can_be_named_by_any_source()
    {
        using var dynamic = new TemporaryConfiguration("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n", "zoo.cfg.dynamic");
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nid=1\n");
        Assert.Equal(3, temporaryConfiguration.Load(["dynamicConfigFile=" + dynamic.File]).Servers.Count);
        Assert.Equal(3, temporaryConfiguration.Load(environment: new Dictionary<string, string> { ["GRAINKEEPER_DYNAMICCONFIGFILE"] = dynamic.File }).Servers.Count);
    }

    [Fact]
    public void JSON_array_is_read_as_one_list_value()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("""{ "GrainKeeper": { "dataDir": "/data", "4lw.commands.whitelist": ["stat", "ruok"] } }""", "server.json");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal(["ruok", "srvr", "stat"], configuration.Clients.FourLetterWords.Order());
        Assert.DoesNotContain(configuration.Warnings, w => w.Key.StartsWith("4lw", StringComparison.Ordinal));
    }
}

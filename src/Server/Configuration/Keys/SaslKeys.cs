using System.Text;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of SASL, and of the authentication that clients need.</summary>
internal static class SaslKeys
{
    private const string UserPrefix = "user_";
    private const string ModuleOfJava = "Krb5LoginModule";

    // The maximum length of a user name in bytes. It is limited because every request that is forwarded to the leader contains the name.
    private const int MaxNameLength = 1_024;
    private static readonly string[] KnownSchemes = ["sasl", "digest", "x509", "ip"];

    private static readonly TextKey Jaas = new("sasl.jaasFile", "path", "JAAS file with SASL users or a Kerberos key. Mode 600")
    {
        OtherName = "java.security.auth.login.config",
        Default = "none",
        Form = ValueSyntax.Path,
    };

    private static readonly TextKey Section = new("sasl.serverconfig", "name", "section of that file") { Default = "Server" };

    private static readonly TextKey SuperPassword = new(
        "SASLAuthenticationProvider.superPassword", "text", "password of `super`; overrides the file") { Form = ValueSyntax.Secret };

    private static readonly BooleanKey RemovesHost = new("kerberos.removeHostFromPrincipal", false, "ACLs treat `kafka/broker1@REALM` as `kafka@REALM`") { IsLenient = true };

    private static readonly BooleanKey RemovesRealm = new(
        "kerberos.removeRealmFromPrincipal", false,
        "ACLs treat `kafka@REALM` as `kafka`. Both keys apply only to the server's own realm") { IsLenient = true };

    private static readonly TextKey SuperUser = new("superUser", "name", "SASL name that bypasses all ACLs") { Form = ValueSyntax.Literal };

    private static readonly TextKey MoreSuperUsers = new("superUser.N", "name", "more such names");

    private static readonly BooleanKey AllowFailedSasl = new("allowSaslFailedClients", false, "clients stay connected if SASL authentication fails") { IsLenient = true };

    public static readonly BooleanKey RequireSasl = new(
        "sessionRequireClientSASLAuth", false, "serves only clients authenticated by SASL")
    {
        IsLenient = true,
    };

    public static readonly BooleanKey RequireAuthentication = new(
        "enforce.auth.enabled", false, "serves only authenticated clients. Needs `enforce.auth.schemes`")
    {
        IsLenient = true,
    };

    private static readonly TextKey Schemes = new("enforce.auth.schemes", "sasl, digest, x509, ip", "schemes accepted for it, separated by commas") { IsList = true };

    /// <summary>Keys that have no effect without a JAAS file.</summary>
    private static readonly ConfigurationKey[] OfTheFile = [Section, SuperPassword, RemovesHost, RemovesRealm, SuperUser, MoreSuperUsers, AllowFailedSasl];

    public static readonly KeyTable Table = new("SASL", [Jaas, .. OfTheFile, RequireSasl, RequireAuthentication, Schemes], Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var sasl = ReadSettings(values);
        return configuration with
        {
            Clients = configuration.Clients with { Sasl = sasl },
            Replica = configuration.Replica with
            {
                Sasl = sasl is not null,
                SuperUsers = [.. Given(values, [SuperUser, MoreSuperUsers]).Select(s => s.Value)],
                KeepsUnproven = AllowFailedSasl.Read(values),
                RequiredSchemes = ReadRequired(values, sasl is not null),
            },
        };
    }

    private static SaslSettings? ReadSettings(ValueReader values)
    {
        if (Jaas.Names.FirstOrDefault(values.Has) is not { } key)
        {
            foreach (var setting in Given(values, OfTheFile))
            {
                values.Warn(setting, $"has no effect without {Jaas}", $"set {Jaas}, or remove the line");
            }

            return null;
        }

        if (Jaas.Names.All(values.Has))
        {
            values.Warn(Jaas.OtherName!, $"has no effect together with {Jaas}", "remove one of them");
        }

        return ReadFile(values, key, values.Text(key)!);
    }

    private static IEnumerable<Setting> Given(ValueReader values, ConfigurationKey[] keys) =>
        values.Settings.Where(s => s.Value.Length > 0 && KeyCatalogue.Find(s.NormalizedKey) is { } configurationKey && keys.Contains(configurationKey));

    private static SaslSettings? ReadFile(ValueReader values, string key, string path)
    {
        try
        {
            var sections = JaasFile.Read(path);
            values.WarnIfReadableByOthers(values.Find(key)!, path);
            var name = values.Text(Section) ?? "Server";
            if (sections.TryGetValue(name, out var modules))
            {
                return modules.FirstOrDefault(IsKerberosModule) is { } kerberos ? ReadKerberos(values, key, path, modules, kerberos) : ReadUsers(values, key, path, modules);
            }

            values.Warn(key, $"the file has no section {name}, so clients cannot authenticate by SASL", $"add the section {name}, or set {Section} to an existing one");
        }
        catch (JaasException e)
        {
            values.ErrorIn(path, e.Line, key, e.Message, "correct the line; put values in quotation marks, and a semicolon after each module and each section");
        }
        catch (FormatException e)
        {
            values.Error(key, $"the file cannot be parsed: {e.Message}", "save it as UTF-8");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            values.Error(key, $"the file cannot be read: {e.Message}", "set the path of a readable JAAS file");
        }

        return null;
    }

    // As in ZooKeeper, a server supports only one SASL mechanism.
    private static SaslSettings? ReadKerberos(ValueReader values, string key, string path, IReadOnlyList<JaasModule> modules, JaasModule kerberos)
    {
        if (modules.SelectMany(m => m.Options).FirstOrDefault(o => o.Key.StartsWith(UserPrefix, StringComparison.Ordinal)) is { Line: > 0 } user)
        {
            values.WarnIn(path, user.Line, key, "users with passwords are ignored when Kerberos is configured, as in ZooKeeper", "delete them, or the module for Kerberos");
        }

        return ReadKerberosModule(values, key, path, kerberos) is { } settings ? new SaslSettings(new DigestMd5Users(new Dictionary<string, string>()), settings) : null;
    }

    private static SaslSettings ReadUsers(ValueReader values, string key, string path, IReadOnlyList<JaasModule> modules)
    {
        var users = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (var (option, password, line) in modules.SelectMany(m => m.Options).Where(o => o.Key.StartsWith(UserPrefix, StringComparison.Ordinal)))
        {
            var name = option[UserPrefix.Length..];
            if (name.Length == 0 || Encoding.UTF8.GetByteCount(name) > MaxNameLength)
            {
                values.ErrorIn(path, line, key, $"a user name must have 1 to {MaxNameLength} bytes", $"write {UserPrefix}NAME=\"PASSWORD\"");
            }
            else if (password.Contains("${", StringComparison.Ordinal))
            {
                values.ErrorIn(path, line, key, "the value refers to a Java system property, which does not exist in this server", "write the password itself");
            }
            else if (!users.TryAdd(name, password))
            {
                values.WarnIn(path, line, key, $"the user {name} is defined twice; this line applies", "delete one of them");
                users[name] = password;
            }
        }

        if (users.ContainsKey("super") && values.Text(SuperPassword) is { } super)
        {
            users["super"] = super;
        }

        if (users.Count == 0)
        {
            values.Warn(key, "the file defines no user, so clients cannot authenticate by SASL", $"write a line {UserPrefix}NAME=\"PASSWORD\" for each");
        }

        return new SaslSettings(new DigestMd5Users(users));
    }

    private static string[] ReadRequired(ValueReader values, bool offersSasl)
    {
        if (RequireSasl.Read(values))
        {
            if (!offersSasl)
            {
                values.Warn(RequireSasl, $"without {Jaas}, only the administrator is served", $"set {Jaas}");
            }

            return ["sasl"];
        }

        if (!RequireAuthentication.Read(values))
        {
            if (values.Has(Schemes))
            {
                values.Warn(Schemes, $"has no effect without {RequireAuthentication}=true", $"set {RequireAuthentication}=true, or remove the line");
            }

            return [];
        }

        var listed = (values.Text(Schemes) ?? string.Empty).Split([',', ' '], StringSplitOptions.RemoveEmptyEntries);
        string[] required = [.. listed.Where(s => KnownSchemes.Contains(s) && (s != "sasl" || offersSasl)).Distinct()];
        if (listed.Except(required).ToList() is { Count: > 0 } missing)
        {
            values.Warn(Schemes, $"clients cannot authenticate by {string.Join(", ", missing)} on this server", $"use some of {string.Join(", ", KnownSchemes)}; sasl needs {Jaas}");
        }

        if (required.Length > 0)
        {
            return required;
        }

        if (listed.Length == 0)
        {
            // As in ZooKeeper. Any default with digest or ip would admit every client.
            values.Error(RequireAuthentication, $"needs {Schemes}", $"set {Schemes} to x509 or sasl");
            return [];
        }

        // No other scheme may replace the listed ones: any client can choose a digest identity.
        values.Warn(
            RequireAuthentication,
            $"{Schemes} contains no available scheme, so only the administrator is served",
            $"set {Schemes}=sasl, and {Jaas}");
        return listed;
    }

    /// <summary>Whether a module configures Kerberos.</summary>
    private static bool IsKerberosModule(JaasModule module) => module.Name.EndsWith(ModuleOfJava, StringComparison.Ordinal);

    /// <summary>Reads the Kerberos module. Returns null after an error.</summary>
    private static KerberosSettings? ReadKerberosModule(ValueReader values, string key, string path, JaasModule module)
    {
        var keytab = module["keyTab"] ?? string.Empty;
        keytab = keytab.StartsWith("file:", StringComparison.OrdinalIgnoreCase) ? keytab["file:".Length..] : keytab;
        if (!KerberosLibrary.IsAvailable)
        {
            values.ErrorIn(path, module.Line, key, "this system has no Kerberos library", "install libgssapi-krb5-2 (Debian) or krb5-libs");
        }
        else if (module["principal"] is not { } principal || !principal.Contains('/', StringComparison.Ordinal))
        {
            values.ErrorIn(path, module.Line, key, "the server has no principal", "write principal=\"zookeeper/HOST@REALM\"");
        }
        else if (FindKey(values, key, path, module, keytab, principal) is { } found)
        {
            return new KerberosSettings(found, Path.GetFullPath(keytab), RemovesHost.Read(values), RemovesRealm.Read(values));
        }

        return null;
    }

    // Checked here because the Kerberos library reports only a general failure, and only when a client connects.
    private static string? FindKey(ValueReader values, string key, string path, JaasModule module, string keytab, string principal)
    {
        const string Remedy = "write keyTab=\"PATH\" of a keytab with the server's key";
        try
        {
            var principals = KeytabFile.Read(keytab);
            var found = principals.FirstOrDefault(p => p == principal || p.StartsWith(principal + "@", StringComparison.Ordinal));
            if (found is null)
            {
                values.ErrorIn(path, module.Line, key, $"the keytab {keytab} has no key for {principal}, only for {string.Join(", ", principals.Take(5))}", Remedy);
            }

            return found;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException or ArgumentException)
        {
            values.ErrorIn(path, module.Line, key, $"the keytab '{keytab}' cannot be read: {e.Message}", Remedy);
            return null;
        }
    }
}

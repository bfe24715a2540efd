using System.Globalization;
using GrainKeeper.Common;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads values from the settings and collects all errors and warnings.</summary>
internal sealed class ValueReader(SettingSet settings, List<ConfigurationProblem> problems)
{
    public SettingSet Settings => settings;

    /// <summary>The number of errors so far. Checks that depend on invalid values are skipped, so that each mistake causes one error.</summary>
    public int ErrorCount => problems.Count(p => p.IsError);

    // An empty value means that the key is not set.
    public Setting? Find(string key) => settings[key] is { Value.Length: > 0 } setting ? setting : null;

    public bool Has(string key) => Find(key) is not null;

    public string? Text(string key) => Find(key)?.Value;

    public void Error(string key, string what, string remedy) => Add(true, key, what, remedy);

    public void Warn(string key, string what, string remedy) => Add(false, key, what, remedy);

    public void Error(Setting setting, string what, string remedy) => Add(true, setting, what, remedy);

    public void Warn(Setting setting, string what, string remedy) => Add(false, setting, what, remedy);

    /// <summary>Reports an invalid value, as a warning if the key is lenient and the default applies.</summary>
    public void ReportInvalid(string key, bool isLenient, string what, string remedy) => Add(!isLenient, key, isLenient ? "the default is used: " + what : what, remedy);

    /// <summary>Reports an error in a file that a key refers to.</summary>
    public void ErrorIn(string file, int line, string key, string what, string remedy) => problems.Add(new ConfigurationProblem(true, key, InFile(file, line), null, what, remedy));

    /// <summary>Reports a warning about a file that a key refers to.</summary>
    public void WarnIn(string file, int line, string key, string what, string remedy) => problems.Add(new ConfigurationProblem(false, key, InFile(file, line), null, what, remedy));

    /// <summary>Runs a reader and converts its errors to warnings.</summary>
    /// <param name="read">The reader.</param>
    /// <param name="consequence">The consequence of an error, which precedes the message.</param>
    public T WithErrorsAsWarnings<T>(Func<ValueReader, T> read, string consequence)
    {
        var found = new List<ConfigurationProblem>();
        var result = read(new ValueReader(settings, found));
        problems.AddRange(found.Select(p => p.IsError ? p with { IsError = false, What = consequence + p.What } : p));
        return result;
    }

    /// <summary>
    /// Warns if all users of this machine can read a file with a secret, or if anyone except the owner can write it. The group may read it, because containers and services receive secrets this way.
    /// </summary>
    public void WarnIfReadableByOthers(Setting setting, string path)
    {
        settings.SecretFiles.Add(path);
        if (OperatingSystem.IsWindows())
        {
            return;
        }

        // Secrets in containers are symbolic links. Only the mode of the target matters.
        var file = File.ResolveLinkTarget(path, returnFinalTarget: true)?.FullName ?? path;
        if ((File.GetUnixFileMode(file) & (UnixFileMode.GroupWrite | UnixFileMode.OtherRead | UnixFileMode.OtherWrite)) != 0)
        {
            Warn(
                setting,
                "the file can be read by other users of this machine",
                $"run: chmod 600 {ShellWord.Quote(path)}");
        }
    }

    private static string InFile(string file, int line) => string.Create(CultureInfo.InvariantCulture, $"{file}:{line}");

    private void Add(bool isError, string key, string what, string remedy)
    {
        if (Find(key) is { } setting)
        {
            Add(isError, setting, what, remedy);
        }
        else
        {
            problems.Add(new ConfigurationProblem(isError, key, null, null, what, remedy));
        }
    }

    private void Add(bool isError, Setting setting, string what, string remedy) =>
        problems.Add(new ConfigurationProblem(isError, setting.Key, setting.Where, KeyCatalogue.IsSecret(setting.NormalizedKey) ? null : setting.Value, what, remedy));
}

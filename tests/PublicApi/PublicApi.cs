using System.Globalization;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Compares the public members of a package with those of its releases, which a file in this folder lists, one per
/// line. Includes parameter names, because callers may use them, and whether parameters are optional.
/// </summary>
internal static class PublicApi
{
    private const BindingFlags Own = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance
        | BindingFlags.Static | BindingFlags.DeclaredOnly;

    /// <summary>Marks a member that programs must implement or initialize.</summary>
    private const string Requires = " requires ";

    /// <summary>
    /// Asserts that programs for the releases still compile, and that the file <c>PACKAGE.unreleased</c> lists exactly
    /// the new members. WRITE_API=1 updates that file, and WRITE_API=release moves its members to the released ones.
    /// </summary>
    /// <param name="package">The name of the package and of its assembly.</param>
    /// <param name="dependencies">Types of other assemblies that the package's users need.</param>
    public static void AssertCompatible(string package, params Type[] dependencies)
    {
        var own = Assembly.Load(package).GetExportedTypes()
            .Where(t => !t.FullName!.StartsWith("OrleansCodeGen.", StringComparison.Ordinal));
        var now = Of([.. own, .. dependencies]);
        var breaks = Breaks(File.ReadAllLines(ListOf(package)), now);
        Assert.True(breaks.Count == 0, $"{package} breaks programs:\n{string.Join('\n', breaks)}");
        var write = Environment.GetEnvironmentVariable("WRITE_API");
        if (write == "release")
        {
            File.WriteAllLines(ListOf(package), now);
        }

        var added = now.Except(File.ReadAllLines(ListOf(package))).ToList();
        var file = Path.ChangeExtension(ListOf(package), "unreleased");
        if (write is "1" or "release")
        {
            File.Delete(file);
            if (added.Count > 0)
            {
                File.WriteAllLines(file, added);
            }
        }

        var listed = File.Exists(file) ? File.ReadAllLines(file) : [];
        var changes = added.Except(listed).Select(l => $"\n+ {l}").Concat(listed.Except(added).Select(l => $"\n- {l}"));
        Assert.True(
            !changes.Any(),
            $"{Repository.Relative(file)} is outdated. Make new members internal, or run this test with WRITE_API=1:"
                + string.Concat(changes));
    }

    /// <summary>Returns the path of the file with a package's released members.</summary>
    public static string ListOf(string package) => Path.Combine(Repository.Root, "tests/PublicApi", package + ".txt");

    /// <summary>Returns the released members that are missing, and new required members of released types.</summary>
    public static List<string> Breaks(IReadOnlyCollection<string> released, IReadOnlyCollection<string> now)
    {
        static bool IsRequirement(string line) => line.Contains(Requires, StringComparison.Ordinal);

        var types = released.Select(line => line.Split(' ')[0]).ToHashSet();
        return
        [
            .. released.Except(now).Where(l => !IsRequirement(l)).Select(l => $"removed or changed: {l}"),
            .. now.Except(released).Where(l => IsRequirement(l) && types.Contains(l.Split(' ')[0])),
        ];
    }

    /// <summary>Returns the members of types, and of the product's other types that they use.</summary>
    public static SortedSet<string> Of(params Type[] roots)
    {
        var lines = new SortedSet<string>(StringComparer.Ordinal);
        var types = new Queue<Type>(roots);
        var seen = types.ToHashSet();
        while (types.TryDequeue(out var type))
        {
            var name = Name(type);
            var members = type.GetMembers(Own).Where(IsUsable).ToList();
            var interfaces = type.GetInterfaces().Where(i => i.IsVisible && !type.IsEnum).ToList();
            var inherited = interfaces.Where(_ => type.IsInterface).SelectMany(i => i.GetMembers(Own));
            lines.Add(type.BaseType is null ? name : $"{name} : {Name(type.BaseType)}");
            lines.UnionWith(interfaces.Select(i => $"{name} : {Name(i)}"));
            lines.UnionWith(members.Select(m => $"{name}.{Describe(m)}"));
            lines.UnionWith(
                type.GetMembers(Own).Concat(inherited).Where(IsRequired).Select(m => name + Requires + Describe(m)));

            Type[] used =
                [.. members.SelectMany(Mentioned), .. interfaces, .. type.GetNestedTypes(), type.BaseType ?? type];
            foreach (var next in used.SelectMany(Parts).Where(t => NeedsListing(t) && seen.Add(t)))
            {
                types.Enqueue(next);
            }
        }

        return lines;
    }

    /// <summary>Whether a type belongs to the product, but not to a package that has its own list.</summary>
    private static bool NeedsListing(Type type) =>
        type.Assembly.GetName().Name is { } assembly
        && assembly.StartsWith("GrainKeeper.", StringComparison.Ordinal)
        && !File.Exists(ListOf(assembly));

    private static bool IsRequired(MemberInfo member) => member switch
    {
        MethodInfo method => method.IsAbstract && IsUsable(method),
        PropertyInfo or FieldInfo => member.IsDefined(typeof(RequiredMemberAttribute)),
        _ => false,
    };

    private static bool IsUsable(MemberInfo member) => member switch
    {
        MethodBase method => method.IsPublic || method.IsFamily || method.IsFamilyOrAssembly,
        FieldInfo field => field.IsPublic || field.IsFamily,
        _ => false,
    };

    private static string Describe(MemberInfo member) => member switch
    {
        FieldInfo { IsLiteral: true } constant =>
            $"{constant.Name} = {Convert.ToString(constant.GetRawConstantValue(), CultureInfo.InvariantCulture)}",
        FieldInfo field => $"{Name(field.FieldType)} {field.Name}",
        MethodInfo method => (method.IsStatic ? "static " : string.Empty)
            + $"{Name(method.ReturnType)} {method.Name}{Generic(method)}({Parameters(method)})",
        MethodBase constructor => $"{constructor.Name}({Parameters(constructor)})",
        _ => member.Name,
    };

    private static string Generic(MethodInfo method) =>
        method.IsGenericMethod ? $"`{method.GetGenericArguments().Length}" : string.Empty;

    private static string Parameters(MethodBase method) => string.Join(", ", method.GetParameters()
        .Select(p => $"{Name(p.ParameterType)} {p.Name}{(p.IsOptional ? " = …" : string.Empty)}"));

    private static string Name(Type type)
    {
        if (type.IsGenericParameter)
        {
            return type.Name;
        }

        if (type.HasElementType)
        {
            return Name(type.GetElementType()!) + (type.IsArray ? "[]" : "&");
        }

        var name = (type.IsGenericType ? type.GetGenericTypeDefinition() : type).FullName!;
        return type is { IsGenericType: true, IsGenericTypeDefinition: false }
            ? $"{name}<{string.Join(", ", type.GetGenericArguments().Select(Name))}>"
            : name;
    }

    private static IEnumerable<Type> Mentioned(MemberInfo member) => member switch
    {
        FieldInfo field => [field.FieldType],
        MethodInfo method => [method.ReturnType, .. method.GetParameters().Select(p => p.ParameterType)],
        MethodBase method => method.GetParameters().Select(p => p.ParameterType),
        _ => [],
    };

    private static IEnumerable<Type> Parts(Type type) =>
        type.IsGenericParameter ? []
        : type.HasElementType ? Parts(type.GetElementType()!)
        : type.IsGenericType ? [type.GetGenericTypeDefinition(), .. type.GetGenericArguments().SelectMany(Parts)]
        : [type];
}

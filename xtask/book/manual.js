// Highlights the warnings of a page, and renders its diagrams.
(() => {
    for (const quote of document.querySelectorAll('blockquote')) {
        quote.classList.toggle('data-warning', quote.textContent.trim().startsWith('Warning'));
    }

    const diagrams = [...document.querySelectorAll('.mermaid')].map(element => [element, element.textContent]);
    if (diagrams.length === 0) return;

    let renderedTheme;
    async function renderDiagrams() {
        const theme = document.documentElement.matches('.ayu, .coal, .navy') ? 'dark' : 'neutral';
        if (theme === renderedTheme) return;
        renderedTheme = theme;
        mermaid.initialize({ startOnLoad: false, theme });
        for (const [index, [element, source]] of diagrams.entries()) {
            element.innerHTML = (await mermaid.render(`diagram-${theme}-${index}`, source)).svg;
        }
    }

    // Mermaid has 2.7 MB, so only the pages with a diagram load it.
    const script = document.createElement('script');
    script.src = `${path_to_root}mermaid.min.js`;
    script.onload = () => {
        renderDiagrams();
        new MutationObserver(renderDiagrams).observe(document.documentElement, { attributeFilter: ['class'] });
    };
    document.head.append(script);
})();
